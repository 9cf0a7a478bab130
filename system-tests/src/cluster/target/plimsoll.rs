//! Finds the `plimsoll` binary next to the running executable, or builds it with cargo in the same profile.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::Target;
use crate::cluster::Layout;
use crate::cluster::directories::is_cargo_target;

const PROGRAM: &str = "plimsoll";

/// Which variant of the `plimsoll` binary to build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Build {
    Complete,
    /// In the debug profile, disables cloud storage support and incremental compilation to speed up the first
    /// build. In other profiles, the same as `Complete`.
    Quick,
}

/// The `plimsoll` binary.
#[derive(Clone, Debug)]
pub struct Plimsoll {
    program: PathBuf,
}

impl Plimsoll {
    /// The binary at `path`.
    pub(crate) fn at(path: &Path) -> anyhow::Result<Self> {
        let program =
            path.canonicalize().with_context(|| format!("finding the binary {}", path.display()))?;
        Ok(Self { program })
    }

    /// Locates the `plimsoll` binary. Tries `$PLIMSOLL`, then this executable's directory (rebuilding with cargo
    /// first), then an installed copy.
    ///
    /// # Errors
    /// When no binary is found and cargo cannot build one.
    pub fn prepare(progress: impl Fn(&str)) -> anyhow::Result<Self> {
        Self::prepare_build(Build::Complete, progress)
    }

    /// Like [`Self::prepare`], but never runs cargo.
    ///
    /// # Errors
    /// When there is no binary.
    pub fn installed() -> anyhow::Result<Self> {
        Self::find(None, |_| {})
    }

    pub(crate) fn prepare_build(kind: Build, progress: impl Fn(&str)) -> anyhow::Result<Self> {
        Self::find(Some(kind), progress)
    }

    fn find(kind: Option<Build>, progress: impl Fn(&str)) -> anyhow::Result<Self> {
        if let Some(program) = std::env::var_os("PLIMSOLL") {
            return Ok(Self { program: program.into() });
        }
        let executable = std::env::current_exe().context("finding the running executable")?;
        let directory =
            programs_directory(&executable).context("the running executable is in no directory")?;
        let program = directory.join(PROGRAM);
        let manifest = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../broker/Cargo.toml"));
        // Skip the build under nextest, which has already built the workspace and runs tests in parallel.
        let is_built = std::env::var_os("NEXTEST").is_some() && program.exists();
        if let Some(kind) = kind
            && !is_built
            && manifest.exists()
            && is_cargo_target(directory)
        {
            progress("building plimsoll");
            build(kind, manifest, directory)?;
        }
        if program.exists() {
            return Ok(Self { program });
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let installed = std::env::split_paths(&path)
            .map(|directory| directory.join(PROGRAM))
            .find(|program| program.is_file());
        let program = installed.with_context(|| {
            format!(
                "there is no {PROGRAM} beside {} nor in $PATH: install it, or set PLIMSOLL",
                executable.display()
            )
        })?;
        Ok(Self { program })
    }
}

/// The directory in which `plimsoll` is expected. Cargo puts tests below it, in `build/PACKAGE/HASH/out` or `deps`.
fn programs_directory(executable: &Path) -> Option<&Path> {
    let parent = executable.parent()?;
    match parent.ancestors().nth(3) {
        Some(build) if parent.ends_with("out") && build.ends_with("build") => build.parent(),
        _ if parent.ends_with("deps") => parent.parent(),
        _ => Some(parent),
    }
}

fn build(kind: Build, manifest: &Path, directory: &Path) -> anyhow::Result<()> {
    let profile = match directory.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev",
        Some(profile) => profile,
    };
    let target = directory.parent().context("the target directory")?;
    let options: &[&str] = if kind == Build::Quick && profile == "dev" {
        &["--no-default-features", "--config", "profile.dev.package.broker.incremental=false"]
    } else {
        &[]
    };
    // `--workspace` gives dependencies the same features as in a workspace build, which avoids a second
    // compilation.
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["build", "--workspace", "--bin", PROGRAM, "--profile", profile, "--manifest-path"])
        .arg(manifest)
        .arg("--target-dir")
        .arg(target)
        .args(options)
        .status()
        .context("running cargo")?;
    ensure!(status.success(), "cargo could not build {PROGRAM}");
    Ok(())
}

impl Target for Plimsoll {
    fn name(&self) -> &'static str {
        "plimsoll"
    }

    fn format(&self, properties: &Path, cluster_id: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(["format", "-t", cluster_id, "-c"]).arg(properties);
        command
    }

    fn server(&self, properties: &Path) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("server").arg(properties);
        command
    }

    fn restore(&self, broker: SocketAddr) -> Option<Command> {
        let mut command = Command::new(&self.program);
        command.args(["log-dirs", "--restore", "--broker"]).arg(broker.to_string());
        Some(command)
    }

    fn properties(&self, layout: &Layout, metrics: SocketAddr) -> Vec<(String, String)> {
        vec![
            ("log.dir.ballast.bytes".into(), layout.ballast_bytes.to_string()),
            ("metrics.listener".into(), metrics.to_string()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_looks_for_the_broker_where_cargo_puts_programs() {
        let executable = std::env::current_exe().unwrap();
        assert!(is_cargo_target(programs_directory(&executable).unwrap()), "{}", executable.display());
    }

    #[test]
    fn an_installed_runner_looks_beside_itself() {
        for directory in ["/usr/bin", "/home/build/out", "/"].map(Path::new) {
            assert_eq!(programs_directory(&directory.join("system-tests")), Some(directory));
        }
    }
}
