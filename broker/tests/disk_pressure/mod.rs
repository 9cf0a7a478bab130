//! Tests of log directories that are filling up: time-to-full forecasts, disk usage watermarks and the actions they
//! trigger, and `plimsoll log-dirs --advise`.

mod advice;
mod any_full_state;
mod ballast;
mod coordinators;
mod copy_on_write;
mod damage_advice;
mod destruction;
mod early_deletion;
mod forecast;
mod free;
mod free_limits;
mod free_verdicts;
mod inodes;
mod move_targets;
mod moves;
mod relief;
pub(crate) mod remedies;
mod removal;
mod split_limits;
pub(crate) mod support;
mod throttle;
mod watermarks;
mod withdrawn;
