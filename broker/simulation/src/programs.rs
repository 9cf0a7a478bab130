//! The programs that simulated machines run.

use std::path::Path;
use std::process::ExitCode;

use broker::node::Node;
use tokio::sync::oneshot;

use crate::os::MachineId;
use crate::os::process::{self, ProcessId};

pub(crate) const PROPERTIES: &str = "/etc/server.properties";

/// Starts a `plimsoll` command. The program's name comes first.
pub(crate) fn command(machine: MachineId, words: Vec<String>) -> ProcessId {
    process::spawn(machine, move || match broker::cli::run_from(words) {
        ExitCode::SUCCESS => 0,
        ExitCode::FAILURE => 1,
        _ => 2,
    })
}

/// Starts a node as `plimsoll server` does, except that its stop signal is simulated.
pub(crate) fn server(machine: MachineId, properties: &'static str) -> ProcessId {
    process::spawn(machine, || match serve(properties) {
        Ok(()) => 0,
        Err(error) => {
            tracing::error!("the node does not start: {error:#}");
            1
        }
    })
}

fn serve(properties: &str) -> anyhow::Result<()> {
    let properties = broker::config::load(Path::new(properties), &[])?;
    let (signal, mut signalled) = oneshot::channel();
    std::thread::spawn(move || {
        process::wait_for_stop_signal();
        signal.send(())
    });
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(async {
        let Some(node) = Node::start_unless(properties, &mut signalled).await? else { return Ok(()) };
        let _ = signalled.await;
        node.until_safe_to_stop().await;
        node.stop().await;
        Ok(())
    })
}
