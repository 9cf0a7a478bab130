//! One run, in a process of its own: killed nodes leave their threads and memory behind.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::Context as _;
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};
use tracing::Level;

use crate::c_library::heap;
use crate::check::{self, Finding, Kind, Outcome};
use crate::os::process::ProcessId;
use crate::os::{self, threads, watchdog};
use crate::plan::Plan;
use crate::random::Random;
use crate::world::{self, World};
use crate::{c_library, trace};

/// A run that lasts longer waits for something that never ends.
const SIMULATED_SECONDS_MAX: u64 = 7200;

/// Runs a plan in a child process. With a level, the child writes the log to standard error.
pub(crate) fn in_child(plan: &Plan, log_level: Option<Level>, cpu: Option<usize>) -> anyhow::Result<Outcome> {
    let mut child = Command::new("/proc/self/exe")
        .arg("run")
        .args(log_level.map(|level| format!("--log-level={level}")))
        .args(cpu.map(|cpu| format!("--cpu={cpu}")))
        .env_clear()
        // With more than one arena, malloc reads files in /proc. Returning memory to the system only costs time.
        .env("GLIBC_TUNABLES", "glibc.malloc.arena_max=1:glibc.malloc.trim_threshold=1073741824:glibc.malloc.mmap_threshold=33554432")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("starting a run")?;
    child.stdin.take().context("the run has no input")?.write_all(&serde_json::to_vec(plan)?)?;
    let output = child.wait_with_output()?;
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("the run of seed {} has ended with {}", plan.seed, output.status))
}

/// Runs a plan in this process, and prints its outcome as JSON.
pub(crate) fn here(plan: Plan, log_level: Option<Level>, cpu: Option<usize>) -> anyhow::Result<()> {
    // Tokio opens its process-wide socket for signals with the first runtime that has an I/O driver.
    drop(tokio::runtime::Builder::new_current_thread().enable_io().build()?);
    watchdog::start(on_spin);
    heap::reserve().context("reserving the addresses of the heap")?;
    // Handing over between threads is several times faster on one CPU, and without preemption by the woken thread.
    let mut cpus = CpuSet::new();
    cpus.set(cpu.unwrap_or_else(sched_getcpu));
    sched_setaffinity(None, &cpus)?;
    // SAFETY: the parameters outlive the call.
    unsafe { libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 }) };

    let mut random = Random::new(!plan.seed);
    c_library::seed_randomness(random.next());
    trace::start(log_level);
    std::panic::set_hook(Box::new(|panic| {
        if threads::current().is_none() {
            eprintln!("the simulator {panic}");
            exit(3);
        }
        tracing::error!(
            "{} {:?}: {:?}",
            world::log::PANIC,
            panic.location().map(ToString::to_string),
            panic.payload_as_str()
        );
    }));
    // Unlike the main thread so far, a new one takes the keys of its `HashMap`s from the seed.
    let simulator = std::thread::Builder::new().stack_size(16 << 20).spawn(move || simulate(plan, random))?;
    simulator.join().map_err(|_| anyhow::anyhow!("the simulator has panicked"))?
}

fn simulate(plan: Plan, mut random: Random) -> anyhow::Result<()> {
    heap::set_takes_turns(true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    c_library::forbid_real_system_calls();
    os::with(|kernel| {
        kernel.random = Random::new(random.next());
        kernel.scheduler.preemption_percent = plan.cluster.preemption_percent;
        kernel.scheduler.timer_slack_ms = plan.cluster.timer_slack_ms;
    });
    let world: &'static World = Box::leak(Box::new(World::new(plan, random)));
    tokio::task::LocalSet::new().block_on(&runtime, async {
        os::clock::start();
        tokio::spawn(threads::drive());
        if tokio::time::timeout(std::time::Duration::from_secs(SIMULATED_SECONDS_MAX), world.carry_out())
            .await
            .is_err()
        {
            check::report(Kind::NotRecovered, "an event has not ended".to_owned());
        }
        world.read_log();
        finish(&check::take_outcome())
    })
}

fn on_spin(time_ms: u64, process: ProcessId) {
    let detail = format!("time stands still; process {process} has run last");
    finish(&Outcome {
        findings: vec![Finding { kind: Kind::Spin, time_ms, detail }],
        simulated_ms: time_ms,
        ..Outcome::default()
    })
}

fn finish(outcome: &Outcome) -> ! {
    println!("{}", serde_json::to_string(outcome).expect("an outcome is plain data"));
    exit(0)
}

/// Ends the process without waiting for the threads of its nodes.
fn exit(code: i32) -> ! {
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(code) }
}
