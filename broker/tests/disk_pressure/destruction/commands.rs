//! Draws the destructive commands, and runs them to their end or interrupts them.

use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rustix::process::{Pid, Signal, kill_process_group};

use super::oracle::Oracle;
use super::world::World;
use crate::disk_pressure::support::PLIMSOLL;

const RISKS: [&str; 7] = [
    "lossless",
    "superseded-records",
    "consumed-records",
    "oldest-records",
    "oldest-records",
    "all-records",
    "whole-topic",
];

const WATCH_INTERVAL: Duration = Duration::from_millis(50);

/// A signal for a command and its children, and the time after its start at which it is sent.
type Interruption = Option<(Signal, Duration)>;

pub(super) async fn run_some(world: &World, oracle: &mut Oracle<'_>, random: &mut SmallRng) {
    let risk = *RISKS.choose(random).unwrap();
    let free = format!("free --up-to {risk} --yes --wait 2s");
    let mut need = oracle.measure_need();
    let mut printed = Vec::<String>::new();
    // Once the saturated directory is online, a second run would rightly delete for its neighbor.
    let runs = if world.is_neighbor_short { vec![None] } else { vec![draw_interruption(random), None] };
    for interruption in runs {
        // A compaction can bring the directory back, and a backlog fill it again, at any time.
        let follow_need = |so_far: &str| {
            if oracle.has_new_need(&need, so_far) {
                oracle.check_size(&need, &std::mem::take(&mut printed));
                need = oracle.measure_need();
                println!("the directory has filled again");
            }
        };
        let output = run(world, &free, interruption, follow_need).await;
        oracle.check_free(risk, &output);
        if interruption.is_none() {
            oracle.check_trims_came_first(risk, &need, &output);
        }
        printed.push(output);
    }
    oracle.check_size(&need, &printed);
    oracle.check_spare_broker();

    for _ in 0..2 {
        let topic = world.topics.choose(random).unwrap();
        let name = &topic.name;
        let command = match random.random_range(0..6) {
            0 => format!("topic trim {name} --consumed --allow-compacted"),
            1 | 2 => format!("topic trim {name} --before {} --allow-compacted", random.random_range(0..150)),
            3 => format!("config set topic/{name} retention.bytes={}MiB", random.random_range(0..8)),
            4 => format!("config set cluster log.retention.bytes={}MiB", random.random_range(0..8)),
            _ => format!("topic delete {name}"),
        };
        for interruption in [draw_interruption(random), None] {
            let arguments = format!("{command} --yes --timeout 10s");
            oracle.note_plan(&run(world, &arguments, interruption, |_| {}).await);
        }
    }
}

fn draw_interruption(random: &mut SmallRng) -> Interruption {
    let signal = *[Signal::KILL, Signal::INT, Signal::TERM].choose(random).unwrap();
    let delay = Duration::from_millis(2_u64.pow(random.random_range(5..11)) + random.random_range(0..100));
    random.random_bool(0.5).then_some((signal, delay))
}

/// Runs `plimsoll` with these arguments, and returns all that it printed. `watch` sees the output as it grows.
async fn run(
    world: &World,
    arguments: &str,
    interruption: Interruption,
    mut watch: impl FnMut(&str),
) -> String {
    let output = tempfile::NamedTempFile::new().unwrap();
    let read = || String::from_utf8_lossy(&std::fs::read(&output).unwrap()).into_owned();
    let writer = || output.as_file().try_clone().unwrap();
    let mut command = world.shell.command(PLIMSOLL);
    command.args(arguments.split(' ')).process_group(0).stdin(Stdio::null());
    let mut child = command.stdout(writer()).stderr(writer()).spawn().unwrap();
    let group = Pid::from_raw(child.id().unwrap().cast_signed()).unwrap();
    let mut ended = pin!(async {
        if let Some((signal, delay)) = interruption
            && tokio::time::timeout(delay, child.wait()).await.is_err()
        {
            kill_process_group(group, signal).unwrap();
        }
        child.wait().await.unwrap()
    });
    let status = loop {
        watch(&read());
        if let Ok(status) = tokio::time::timeout(WATCH_INTERVAL, &mut ended).await {
            break status;
        }
    };
    // A command that `free` has started may still be putting a config back.
    crate::cluster::until("the command's children have ended", async || !has_process(group)).await;

    let printed = read();
    println!("$ plimsoll {arguments}   # {interruption:?}, {status}\n{printed}");
    assert!(status.code().is_none_or(|code| code <= 1));
    printed
}

/// Whether the group has a process that is not a zombie. In a container, nothing may reap orphans.
fn has_process(group: Pid) -> bool {
    let stats = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .map(|it| std::fs::read_to_string(it.path().join("stat")));
    stats.flatten().any(|stat| {
        let fields = Vec::from_iter(stat.rsplit(')').next().unwrap().split_whitespace());
        fields[0] != "Z" && fields[2] == group.as_raw_pid().to_string()
    })
}
