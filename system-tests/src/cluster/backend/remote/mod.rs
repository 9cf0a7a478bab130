//! A backend that runs nodes on remote machines over ssh.
//!
//! The runner copies itself to each host and runs there as an agent, exchanging JSON lines over ssh's pipes.
//! The agent serves requests with the local backend's code, and cleans up when the pipes close.

mod agent;
mod connection;
mod host;
mod ssh;

use std::path::PathBuf;
use std::process::Command;

use quotafs::fault::Rule;
use serde::{Deserialize, Serialize};

use super::Medium;

pub use agent::serve;
pub use ssh::Ssh;

/// A request with its correlation ID.
#[derive(Debug, Serialize, Deserialize)]
struct RequestEnvelope {
    id: u64,
    request: Request,
}

/// A request from the runner. Each is a method of [`super::Host`], [`super::Volume`] or [`super::Process`].
#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// The machine's clock, in seconds since 1970.
    Clock,
    Disk {
        name: String,
        medium: Medium,
    },
    Write {
        name: String,
        text: String,
    },
    Run(CommandLine),
    Start {
        /// The runner's id for the process.
        process: u64,
        command: CommandLine,
    },
    Signal {
        process: u64,
        signal: i32,
    },
    Usage(PathBuf),
    Resize {
        disk: PathBuf,
        bytes: u64,
    },
    LimitFiles {
        disk: PathBuf,
        files: Option<u64>,
    },
    SetFaults {
        disk: PathBuf,
        rules: Vec<Rule>,
    },
    FiredRules(PathBuf),
    LosePower(PathBuf),
    Unmount(PathBuf),
}

/// A message from the agent.
#[derive(Debug, Serialize, Deserialize)]
enum AgentMessage {
    Answer {
        id: u64,
        answer: Result<serde_json::Value, String>,
    },
    /// A chunk of a server process's output.
    Printed {
        process: u64,
        text: String,
    },
    /// A server has exited, with this wait(2) status.
    Ended {
        process: u64,
        status: i32,
    },
}

/// The result of a command.
#[derive(Debug, Serialize, Deserialize)]
struct CommandOutput {
    status: i32,
    stdout: String,
    stderr: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct CommandLine {
    program: PathBuf,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
}

impl From<CommandLine> for Command {
    fn from(line: CommandLine) -> Self {
        let mut command = Self::new(line.program);
        command.args(line.arguments).envs(line.environment);
        command
    }
}
