//! The runner as a test bed for a user's application.

mod full_disk;
mod planted_bugs;
mod testbed;
