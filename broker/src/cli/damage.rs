//! The parts of `plimsoll log-dirs` that concern damaged records.

use std::fmt::Write as _;

use super::broker_client::BrokerClient;
use crate::api::broker::log_dirs::{Damaged, DropDamagedRequest};

pub(super) async fn drop_damaged(
    client: &BrokerClient<'_>,
    partition: &str,
    force: bool,
    json: bool,
) -> anyhow::Result<()> {
    let result = client.call_slow(DropDamagedRequest::new(partition, force)).await?.read()?;
    if json {
        println!("{}", serde_json::to_string_pretty(&result)?);
    } else if result.dropped_offsets.is_empty() && result.error.is_none() {
        println!("{partition}: repaired from other copies, nothing was dropped");
    } else {
        for (first, last) in &result.dropped_offsets {
            println!("{partition}: dropped offsets {first} to {last}");
        }
    }
    result.error.map_or(Ok(()), |error| Err(anyhow::anyhow!(error)))
}

pub(super) fn describe(damaged: &[Damaged], connection: &str) -> String {
    // The results of `write!` are ignored below, because writing to a `String` cannot fail.
    let mut text = if damaged.is_empty() { String::new() } else { "\nDamaged replicas:\n".to_owned() };
    for Damaged { partition, state, file, position, offsets, reason } in damaged {
        let _ = write!(text, "  {partition} ({state}): ");
        if let (Some(file), Some(position), Some((first, last))) = (file, position, offsets) {
            let _ = write!(text, "offsets {first} to {last}, {} at byte {position}: ", file.display());
        }
        let _ = writeln!(text, "{reason}");
    }
    if damaged.iter().any(|damage| damage.state == "unrepairable") {
        let _ = writeln!(
            text,
            "\nNo reachable replica has the unrepairable records. Start any broker that is down: the repair is automatic.\n\
             If no backup has them either, this gives them up for good and lets consumers continue behind them:\n  \
             plimsoll log-dirs {connection} --drop-damaged TOPIC-PARTITION"
        );
    }
    text
}
