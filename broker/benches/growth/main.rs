//! Measures a node's CPU time per operation at sizes N and 10 N, to expose operations that scan unrelated state.
//!
//! Pass benchmark names as arguments to run only those benchmarks. Set the `PLIMSOLL` environment variable to measure
//! a different broker binary.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a benchmark fails by panicking")]

mod groups;
mod metadata;
mod node;
mod records;

use std::process::ExitCode;
use std::time::Duration;

use futures::future::LocalBoxFuture;

use self::metadata::AclKey;
use node::Node;

const ROUNDS: usize = 3;

/// How an operation's CPU cost is expected to grow with the amount of state, such as the number of topics.
#[derive(Clone, Copy)]
enum Growth {
    Constant,
    Linear,
    /// N log N, for work on every item of a tree.
    Linearithmic,
}

impl Growth {
    /// The highest allowed ratio of the costs at 10 N and at N. A scan would give 10 for one item and 100 for all.
    const fn ratio_max(self) -> f64 {
        match self {
            Self::Constant => 2.0,
            Self::Linear => 12.0,
            // N log N alone gives 12.7 at N = 5,000. Each level of the larger tree also costs more, because the tree
            // no longer fits into the CPU's cache. So this allows each item to cost as much more as `Constant` does.
            Self::Linearithmic => 10.0 * Self::Constant.ratio_max(),
        }
    }
}

/// Each job's name, expected growth and CPU time.
type Costs = Vec<(&'static str, Growth, Duration)>;
type Measure = fn(&mut Node, usize) -> LocalBoxFuture<'_, Costs>;

const DIMENSIONS: [(&str, usize, Measure); 13] = [
    ("topics", 1000, |node, size| Box::pin(metadata::topics(node, size))),
    ("acls", 5000, |node, size| Box::pin(metadata::acls(node, AclKey::Resource, size))),
    ("acls-on-one-topic", 5000, |node, size| Box::pin(metadata::acls(node, AclKey::Principal, size))),
    ("segments", 1000, |node, size| Box::pin(records::segments(node, size))),
    ("compacted-logs", 300, |node, size| Box::pin(records::compacted_logs(node, size))),
    ("producers", 2000, |node, size| Box::pin(records::producers(node, size))),
    ("transactional-ids", 2000, |node, size| Box::pin(records::transactional_ids(node, size))),
    ("groups", 2000, |node, size| Box::pin(groups::groups(node, size))),
    ("topics-beside-regex-groups", 1000, |node, size| Box::pin(groups::regex_groups(node, size))),
    ("consumer-members", 200, |node, size| Box::pin(groups::consumer_members(node, size))),
    ("share-members", 100, |node, size| Box::pin(groups::share_members(node, size))),
    ("streams-members", 200, |node, size| Box::pin(groups::streams_members(node, size))),
    ("classic-members", 200, |node, size| Box::pin(groups::classic_members(node, size))),
];

fn median_ms(rounds: &[Costs], job: usize) -> f64 {
    let mut times = Vec::from_iter(rounds.iter().map(|costs| costs[job].2));
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1000.0
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let selected = Vec::from_iter(std::env::args().skip(1).filter(|argument| argument != "--bench"));
    let names = DIMENSIONS.map(|(name, ..)| name);
    if let Some(unknown) = selected.iter().find(|name| !names.contains(&name.as_str())) {
        eprintln!("`{unknown}` is no dimension; they are: {}", names.join(", "));
        return ExitCode::from(2);
    }
    node::raise_file_limit();

    let mut exit_code = ExitCode::SUCCESS;
    println!("| N | job | at N, ms | at 10 N, ms | growth |\n|---|---|---:|---:|---:|");
    for (name, size, measure) in DIMENSIONS {
        if !selected.is_empty() && !selected.iter().any(|it| it == name) {
            continue;
        }
        let mut small = Vec::new();
        let mut large = Vec::new();
        for _ in 0..ROUNDS {
            small.push(measure(&mut Node::start().await, size).await);
            large.push(measure(&mut Node::start().await, 10 * size).await);
        }

        for (index, (job, growth, _)) in small[0].iter().enumerate() {
            let [small_ms, large_ms] = [&small, &large].map(|rounds| median_ms(rounds, index));
            let ratio = large_ms / small_ms;
            let mut mark = "";
            if ratio > growth.ratio_max() {
                mark = "**";
                exit_code = ExitCode::FAILURE;
            }
            println!("| {size} {name} | {job} | {small_ms:.3} | {large_ms:.3} | {mark}{ratio:.1}{mark} |");
        }
    }
    exit_code
}
