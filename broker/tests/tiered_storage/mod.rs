//! Tests of tiered storage, with a directory on quotafs as the remote store. The test runner's `tiering-*` scenarios
//! cover tiered storage under load and with S3.

mod configuration;
mod copies;
mod histories;
mod reads;
mod recovery;
mod replicas;
mod retention;
mod tiered;
