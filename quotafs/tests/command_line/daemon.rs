//! Helpers that mount and control a filesystem through the command line.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// Run `quotafs` with these arguments.
pub(crate) fn quotafs<S: AsRef<std::ffi::OsStr>>(arguments: impl IntoIterator<Item = S>) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quotafs")).args(arguments).output().unwrap()
}

/// Runs `quotafs`, asserts that it succeeds, and returns its output.
pub(crate) fn succeed<S: AsRef<std::ffi::OsStr>>(arguments: impl IntoIterator<Item = S>) -> String {
    let output = quotafs(arguments);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {error}", output.status);
    String::from_utf8(output.stdout).unwrap()
}

/// Run a shell script in a directory, with `quotafs` in its path.
pub(crate) fn shell(directory: &Path, script: &str) -> Output {
    let programs = Path::new(env!("CARGO_BIN_EXE_quotafs")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    Command::new("sh").args(["-c", script]).current_dir(directory).env("PATH", path).output().unwrap()
}

/// A temporary backing directory and mount point. Unmounts on drop, in case the test fails early.
pub(crate) struct Fixture {
    directory: tempfile::TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        for name in ["backing", "mount"] {
            std::fs::create_dir(directory.path().join(name)).unwrap();
        }
        Self { directory }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn backing(&self) -> PathBuf {
        self.path().join("backing")
    }

    pub(crate) fn mountpoint(&self) -> PathBuf {
        self.path().join("mount")
    }

    /// Mount in the background.
    pub(crate) fn mount(&self, options: &[&str]) {
        let (backing, mountpoint) = (self.backing(), self.mountpoint());
        let arguments = ["mount", "--daemon", backing.to_str().unwrap(), mountpoint.to_str().unwrap()];
        succeed(arguments.iter().chain(options));
    }

    /// Runs `quotafs mount` as a foreground child, and returns once it is ready.
    pub(crate) fn serve(&self, options: &[&str]) -> Child {
        let mut serving = Command::new(env!("CARGO_BIN_EXE_quotafs"))
            .arg("mount")
            .args([self.backing(), self.mountpoint()])
            .args(options)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut ready = String::new();
        BufReader::new(serving.stdout.take().unwrap()).read_line(&mut ready).unwrap();
        assert!(ready.contains("is mounted on"), "{ready}");
        serving
    }

    /// Runs a subcommand on the mount, and returns its output.
    pub(crate) fn run(&self, command: &str, arguments: &[&str]) -> String {
        let mountpoint = self.mountpoint();
        succeed([command, mountpoint.to_str().unwrap()].iter().chain(arguments))
    }

    /// Runs a subcommand on the mount with `--json`, and parses its output.
    pub(crate) fn json(&self, command: &str, arguments: &[&str]) -> serde_json::Value {
        let arguments: Vec<_> = arguments.iter().copied().chain(["--json"]).collect();
        serde_json::from_str(&self.run(command, &arguments)).unwrap()
    }

    pub(crate) fn is_mounted(&self) -> bool {
        quotafs::control::mounted().unwrap().iter().any(|(path, _)| *path == self.mountpoint())
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if self.is_mounted() {
            quotafs([Path::new("unmount"), &self.mountpoint(), Path::new("--force")]);
        }
    }
}
