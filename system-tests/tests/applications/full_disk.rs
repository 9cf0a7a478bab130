use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use system_tests::testbed::TestBed;
use system_tests::wait::TIMEOUT;

const SCENARIO: &str = "
    cluster = { nodes = 1, directory_size = '64MiB' }
    topic = [{ name = 'orders' }]";

#[test]
fn an_order_survives_a_full_disk() -> anyhow::Result<()> {
    TestBed::new(SCENARIO)?.run(|cluster| {
        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", cluster.bootstrap())
            .set("enable.idempotence", "true")
            .create()?;
        assert!(cluster.records("orders")?.is_empty());

        cluster.step("do = 'fill', node = 1")?;
        let order = BaseRecord::to("orders").key("7").payload("a book");
        producer.send(order).map_err(|(error, _)| error)?;
        cluster.step("wait = 'saturated', node = 1")?;
        assert!(cluster.records("orders")?.is_empty());

        cluster.step("do = 'free', node = 1")?;
        producer.flush(TIMEOUT)?;
        assert_eq!(cluster.records("orders")?.len(), 1);
        Ok(())
    })
}
