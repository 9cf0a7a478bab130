use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::Context as _;
use quotafs::control::{Client, Request, socket_of};
use quotafs::quota::Limits;
use rustix::process::{Pid, Signal, kill_process};
use system_tests::clients::operator::Operator;
use system_tests::wait::{self, Probe, TIMEOUT};

use super::{RUNNER, wait_for_text};

struct Runner(Child);

impl Drop for Runner {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            let _ = kill_process(Pid::from_child(&self.0), Signal::INT);
            let _ = self.0.wait();
        }
    }
}

#[test]
fn the_disks_answer_quotafs_and_a_killed_node_can_be_started() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let output = directory.path().join("output");
    let mut command = Command::new(RUNNER);
    command.args(["up", "--nodes", "1"]).env("TMPDIR", directory.path()).stdout(File::create(&output)?);
    let mut runner = Runner(command.spawn()?);
    let printed = |wanted| wait_for_text(wanted, || Ok(fs::read_to_string(&output)?));
    let text = printed("Ctrl-C")?;
    let between = |start, end| text.split_once(start)?.1.split(end).next();

    let disk = Path::new(between("\n    ", '\n').context("no disk")?);
    let limits = Some(Limits { bytes: Some(32 << 20), ..Limits::default() });
    Client::connect(&socket_of(disk))?.ask::<()>(&Request::SetLimits { path: "".into(), limits })?;
    let written = fs::write(disk.join("large"), vec![1; 33 << 20]);
    assert_eq!(written.map_err(|error| error.kind()), Err(ErrorKind::StorageFull));
    fs::remove_file(disk.join("large"))?;

    let broker = Pid::from_raw(between("process ", ',').context("no process")?.parse()?).context("no id")?;
    kill_process(broker, Signal::KILL)?;
    printed("node 1 has ended")?;
    kill_process(Pid::from_child(&runner.0), Signal::USR1)?;
    let operator =
        Operator::new(vec![(1, between("bootstrap.servers=", '\n').context("no address")?.parse()?)]);
    wait::until(TIMEOUT, || Ok(Probe::holds(operator.brokers_known_to(1)? == 1, String::new)))?;

    // Keep a file open on the mount, to check that a busy mount does not prevent shutdown.
    let _open = File::open(disk)?;
    kill_process(Pid::from_child(&runner.0), Signal::INT)?;
    assert!(runner.0.wait()?.success());
    assert_eq!(fs::read_dir(directory.path())?.count(), 1);
    Ok(())
}
