//! Controllers with lost, damaged or stalled metadata directories, as an operator meets them.

mod bootstrap;
mod repair;
mod server;
