//! Tests the group protocols' rules, and the loading of group records written by Apache Kafka and by earlier Plimsoll
//! releases.

mod batch_sizes;
mod classic;
mod consumer;
mod dead_letters;
mod harness;
mod pending_writes;
mod recorded;
mod share;
mod streams;
