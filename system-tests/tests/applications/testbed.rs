use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use system_tests::testbed::TestBed;
use system_tests::wait::TIMEOUT;

const SCENARIO: &str = "
    cluster = { nodes = 1 }
    topic = [{ name = 'in' }, { name = 'out' }]
    input = [{ topic = 'in', records = 5, headers = { trace = 't{id}' } }]
    step = [{ wait = 'written', topic = 'in' }]

    [[expectation]]
    input = 'in'
    output = 'out'
    match = 'header:trace'
    output_match = 'key'
    delivery = 'exactly-once'";

#[test]
fn the_manual_has_the_tested_example() {
    assert!(include_str!("../../../docs/testing/applications.md").contains(include_str!("full_disk.rs")));
}

#[test]
fn aborted_output_is_no_duplicate() -> anyhow::Result<()> {
    TestBed::new(SCENARIO)?.run(|cluster| {
        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", cluster.bootstrap())
            .set("transactional.id", "copy")
            .set("transaction.timeout.ms", "600000")
            .set("compression.type", "zstd")
            .create()?;
        producer.init_transactions(TIMEOUT)?;
        let inputs = cluster.records("in")?;
        let copy = || {
            producer.begin_transaction()?;
            for input in &inputs {
                let output = BaseRecord::to("out").key(input.headers[0].1.as_ref().unwrap()).payload("");
                producer.send(output).unwrap();
            }
            producer.flush(TIMEOUT)
        };

        copy()?;
        producer.abort_transaction(TIMEOUT)?;
        let error = cluster.step("expect = 'processed', topic = 'in'").unwrap_err();
        assert!(format!("{error:#}").contains("5 of 5 inputs have no output"), "{error:#}");

        cluster.step("do = 'fail-requests', api = 'EndTxn', error = 'CONCURRENT_TRANSACTIONS', count = 1")?;
        copy()?;
        producer.commit_transaction(TIMEOUT)?;
        cluster.step("expect = 'injected'")
    })
}

#[test]
fn a_panic_fails_the_test_and_leaves_a_report() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;

    let result = TestBed::new(SCENARIO)?.report(directory.path()).run(|_| panic!("the total is wrong"));

    assert_eq!(result.unwrap_err().to_string(), "panicked: the total is wrong");
    assert!(directory.path().join("report.html").exists());
    Ok(())
}
