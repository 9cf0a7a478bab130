//! A topic whose older segments are only in remote storage.

use std::path::Path;

use wire::client::Client;

use super::records::{batch, fetch, produce, values};
use super::server::until;
use super::topics::configure;
use crate::one_node::create;

pub(crate) const TOPIC: &str = "tiered";
/// The number of records to produce. Each segment holds two.
const RECORDS: i64 = 7;

fn value(offset: i64) -> String {
    format!("{offset}{}", ".".repeat(400_000))
}

pub(crate) async fn write(client: &Client, directory: &Path) {
    create(client, TOPIC).await;
    for (key, value) in
        [("segment.bytes", "1048576"), ("remote.storage.enable", "true"), ("local.retention.bytes", "1")]
    {
        configure(client, (2, TOPIC), key, value).await;
    }
    for offset in 0..RECORDS {
        produce(client, TOPIC, None, batch(1_700_000_000_000, &value(offset))).await;
    }
    let last_offloaded = directory.join(format!("{TOPIC}-0/{:020}.log", RECORDS - 3));
    until("the closed segments are offloaded", async || (!last_offloaded.exists()).then_some(())).await;
}

pub(crate) async fn verify(client: &Client) {
    for offset in 0..RECORDS {
        let first = async || values(&fetch(client, TOPIC, offset).await).into_iter().next();
        assert!(until("the records have arrived", first).await == value(offset), "offset {offset}");
    }
    assert_eq!(produce(client, TOPIC, None, batch(1_700_000_000_000, "new")).await, RECORDS);
}
