//! Serves fetches from the local replicas, and keeps the fetch sessions of consumers and followers.

mod follower;
mod read;
mod session;

pub(crate) use follower::Follower;
pub use follower::FollowerSessions;
pub(crate) use read::{Fetch, Reader, Responses};
pub use session::Sessions;
pub(crate) use session::Wanted;
