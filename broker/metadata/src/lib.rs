//! The controller, its Raft quorum, and the cluster metadata.

pub mod controller;
mod deprecated;
mod features;
mod hold;
pub mod image;
pub mod long_work;
pub mod pressure;
pub mod quorum;
pub mod quota;

pub use features::{KRAFT_VERSION, METADATA_VERSION, SUPPORTED_FEATURES};
pub use hold::{HoldError, Holds, Movement};
pub use image::{BrokerImage, MetadataImage, PartitionImage, TopicImage};
