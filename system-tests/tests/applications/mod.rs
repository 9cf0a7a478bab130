//! Tests using `system-tests` to run a user's application against a cluster with injected faults.

mod correct;
mod endings;
mod full_disk;
mod planted_bugs;
mod supervision;
mod testbed;
