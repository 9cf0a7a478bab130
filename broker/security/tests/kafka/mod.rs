//! Compares the peers that Plimsoll accepts with results recorded from Apache Kafka.
//! `system-tests/compat/security/run` generates the cases and records Kafka's results.

mod case;
mod peer;
mod verdicts;
