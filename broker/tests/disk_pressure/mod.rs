//! Log directories that are filling: forecasts, watermarks, their actions, and the advice.

mod advice;
mod ballast;
mod early_deletion;
mod forecast;
mod kafka_tools;
mod moves;
mod removal;
pub(crate) mod support;
mod throttle;
mod watermarks;
