//! Tiered storage in a directory on quotafs. The scenarios named `tiering-*` test it under load and with S3.

mod configuration;
mod copies;
mod reads;
mod recovery;
mod replicas;
mod retention;
mod tiered;
