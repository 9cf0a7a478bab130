//! Compares whom Plimsoll admits with Apache Kafka's recorded verdicts. `system-tests/compat/security/run` generates
//! the cases and records the verdicts.

mod case;
mod peer;
mod verdicts;
