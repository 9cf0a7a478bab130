//! A mount that the command line made.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// Run `quotafs` with these arguments.
pub(crate) fn quotafs<S: AsRef<std::ffi::OsStr>>(arguments: impl IntoIterator<Item = S>) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quotafs")).args(arguments).output().unwrap()
}

/// Run `quotafs`, which has to succeed; answers what it printed.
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

/// A backing directory, an empty one to mount it on, and what may be mounted there. The test unmounts; if
/// it fails before, this does.
pub(crate) struct Place {
    directory: tempfile::TempDir,
}

impl Place {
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

    /// Mount in the foreground of another process, which answers when it is ready.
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

    /// Run a command about the mount.
    pub(crate) fn ask(&self, command: &str, arguments: &[&str]) -> String {
        let mountpoint = self.mountpoint();
        succeed([command, mountpoint.to_str().unwrap()].iter().chain(arguments))
    }

    /// Run a command about the mount that answers in JSON.
    pub(crate) fn json(&self, command: &str, arguments: &[&str]) -> serde_json::Value {
        let arguments: Vec<_> = arguments.iter().copied().chain(["--json"]).collect();
        serde_json::from_str(&self.ask(command, &arguments)).unwrap()
    }

    pub(crate) fn is_mounted(&self) -> bool {
        quotafs::control::mounted().unwrap().iter().any(|(path, _)| *path == self.mountpoint())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.is_mounted() {
            quotafs([Path::new("unmount"), &self.mountpoint(), Path::new("--force")]);
        }
    }
}
