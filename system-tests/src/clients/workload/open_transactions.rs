//! Two transactions that stay open until a scenario ends them.

use std::time::Duration;

use anyhow::Context as _;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};

use super::transaction::retry_step;
use super::{Clock, Fate, Load, Outcome, RecordId, Sent, Stamp, Written};

const RECORDS: u64 = 20;
const RECORD_BYTES: usize = 256;
/// How each of the two producers will end its transaction.
const FATES: [Fate; 2] = [Fate::Aborted, Fate::Committed];

/// Two transactions that have written their records and are held open, one to be aborted later and the other
/// committed. Their topic must have one partition and start out empty.
pub(crate) struct OpenTransactions {
    producers: Vec<BaseProducer>,
    written: Written,
}

impl OpenTransactions {
    pub(crate) fn begin(bootstrap: &str, topic: &str, clock: Clock) -> anyhow::Result<Self> {
        let transactions = (0..).zip(FATES).map(|(producer, fate)| ((producer, 0), fate)).collect();
        let written = Written { load: Load::new(topic, 1), sent: Vec::new(), transactions };
        let mut open = Self { producers: Vec::new(), written };
        for number in (0..).take(FATES.len()) {
            let producer: BaseProducer = ClientConfig::new()
                .set("bootstrap.servers", bootstrap)
                .set("transactional.id", format!("{topic}-{number}"))
                .set("transaction.timeout.ms", "600000")
                .create()
                .context("making a producer")?;
            retry_step(|| false, |timeout| producer.init_transactions(timeout))?;
            producer.begin_transaction()?;
            for sequence in 0..RECORDS {
                open.send(&producer, RecordId { producer: number, sequence }, clock.now())?;
            }
            retry_step(|| false, |timeout| producer.flush(timeout))?;
            open.producers.push(producer);
        }
        Ok(open)
    }

    /// Sends a record and logs it as acknowledged without waiting for the delivery report. This is safe because a
    /// failed send also makes the transaction's commit fail.
    fn send(&mut self, producer: &BaseProducer, id: RecordId, now: Duration) -> anyhow::Result<()> {
        let stamp = Stamp { id, transaction: Some(0) };
        let mut value = Vec::new();
        stamp.encode(RECORD_BYTES, &mut value);
        let record = BaseRecord::<(), _>::to(&self.written.load.topic).partition(0).payload(&value);
        producer.send(record).map_err(|(error, _)| error)?;
        let outcome = Outcome::Acknowledged { offset: Some(i64::try_from(self.written.sent.len())?) };
        self.written.sent.push(Sent { stamp, partition: 0, outcome, sent_at: now, done_at: now });
        Ok(())
    }

    /// Aborts the first transaction and commits the second.
    pub(crate) fn end(self) -> anyhow::Result<Written> {
        for (producer, fate) in self.producers.iter().zip(FATES) {
            retry_step(
                || false,
                |timeout| match fate {
                    Fate::Committed => producer.commit_transaction(timeout),
                    Fate::Aborted | Fate::Unknown => producer.abort_transaction(timeout),
                },
            )?;
        }
        Ok(self.written)
    }
}
