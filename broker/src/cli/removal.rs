//! `plimsoll log-dirs --confirm-removal`

use super::broker_client::BrokerClient;
use super::log_dirs::bytes;
use crate::api::broker::log_dirs::{ConfirmRemovalRequest, Removal};

/// Confirms, for each partition, that its segment files were deleted on purpose. Stops at the first failure.
pub(super) async fn confirm(
    client: &BrokerClient<'_>,
    partitions: &[String],
    json: bool,
) -> anyhow::Result<()> {
    let mut removals = Vec::new();
    let mut result = Ok(());
    for partition in partitions {
        let response = client.call_slow(ConfirmRemovalRequest::new(partition)).await;
        match response.map_err(anyhow::Error::from).and_then(|response| response.read()) {
            Ok(removal) => removals.push(removal),
            Err(error) => {
                result = Err(error);
                break;
            }
        }
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&removals)?);
    } else {
        removals.iter().for_each(describe);
    }
    result
}

fn describe(removal: &Removal) {
    let Removal { partition, released_bytes, start_offset, .. } = removal;
    println!(
        "{partition}: released {}; this replica starts at offset {start_offset}",
        bytes(*released_bytes)
    );
    let outcome = if removal.is_damaged {
        "They are copied again from another replica or remote storage; if none has them, --drop-damaged gives them up"
    } else {
        "Consumers skip them"
    };
    for (first, last) in &removal.lost_offsets {
        println!("  offsets {first} to {last} are missing within the log. {outcome}");
    }
}
