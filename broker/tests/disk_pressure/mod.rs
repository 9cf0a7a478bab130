//! Log directories that are filling: forecasts, watermarks, their actions, and the advice.

mod advice;
mod any_full_state;
mod ballast;
mod coordinators;
mod copy_on_write;
mod early_deletion;
mod forecast;
mod free;
mod inodes;
mod moves;
mod remedies;
mod removal;
pub(crate) mod support;
mod throttle;
mod watermarks;
