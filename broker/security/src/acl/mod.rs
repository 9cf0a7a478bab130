//! Access control lists, with the semantics of Kafka's `StandardAuthorizer`.

mod authorizer;
mod binding;
mod codes;
mod filter;
mod host;
mod patterns;
mod resource;

pub use authorizer::{Authorizer, Decision, Requester};
pub use binding::{InvalidAcl, parse_principal, validate};
pub use codes::{Operation, PatternType, Permission, ResourceType};
pub use filter::AclFilter;
pub use resource::Resource;
