//! The sticky task assignor. It balances the number of tasks per member, and prefers to place a task on a member that
//! already has the task's local state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use super::configure::ConfiguredSubtopology;
use super::tasks::{Role, TaskId, Tasks};

/// The name of the only task assignor.
pub(super) const NAME: &str = "sticky";

/// The assignor's view of a member.
#[derive(Debug)]
pub(super) struct MemberSpec<'a> {
    pub(super) process_id: &'a StrBytes,
    /// Its last target assignment.
    pub(super) previous: &'a Tasks,
    /// The changelog offsets that the member reported for its local task state.
    pub(super) offsets: &'a BTreeMap<TaskId, i64>,
}

/// Returns each member's tasks, in the order of `members`. No process gets a task twice, so with too few processes
/// a task has fewer than `standbys` standby replicas.
pub(super) fn assign(
    subtopologies: &BTreeMap<StrBytes, ConfiguredSubtopology>,
    members: &[MemberSpec<'_>],
    standbys: usize,
) -> Vec<Tasks> {
    let tasks = |stateful_only: bool| {
        let chosen = subtopologies.iter().filter(|(_, sub)| sub.is_stateful || !stateful_only);
        let mut tasks: Vec<TaskId> =
            chosen.flat_map(|(id, sub)| (0..sub.tasks).map(|at| (id.clone(), at))).collect();
        // Sort by partition number to interleave the subtopologies. Members keep their previous tasks in this order
        // until they have their fair share, so a member that must give up tasks keeps some from each subtopology.
        tasks.sort_by_key(|(_, partition)| *partition);
        tasks
    };

    let mut builder = Builder::new(members);
    let active = tasks(false);
    let stateful = tasks(true);
    let standbys = standbys.min(builder.processes.len().saturating_sub(1));
    let total = active.len() + stateful.len() * standbys;
    let history = History::new(members);

    let active_count = active.len();
    builder.place(Role::Active, active_count, active, &history);
    debug_assert!(
        members.is_empty() || builder.assigned.iter().map(Tasks::len).sum::<usize>() == active_count,
        "every task is active on exactly one member"
    );

    let replicas = std::iter::repeat_n(stateful, standbys).flatten().collect();
    builder.place(Role::Standby, total, replicas, &history);
    builder.assigned
}

/// A member's local copy of a task's state, as `(is_stale, changelog_offset, member_index)`. A copy is stale if it is
/// left over on disk and no standby task updates it. Standby copies sort first, and within each kind the highest
/// offset sorts first.
type Replica = (bool, Reverse<i64>, usize);

/// Records which members already have local state for each task, so that the assignment can be sticky.
#[derive(Default)]
struct History<'a> {
    active: BTreeMap<&'a TaskId, usize>,
    /// The non-active copies of each task's state, best first. Standby replicas come before state left over on disk,
    /// and higher changelog offsets break ties.
    replicas: BTreeMap<&'a TaskId, BTreeSet<Replica>>,
}

impl<'a> History<'a> {
    fn new(members: &[MemberSpec<'a>]) -> Self {
        let mut history = Self::default();
        for (at, member) in members.iter().enumerate() {
            for (role, task) in member.previous {
                let offset = Reverse(member.offsets.get(task).copied().unwrap_or(0));
                if *role == Role::Active {
                    history.active.insert(task, at);
                } else {
                    history.replicas.entry(task).or_default().insert((false, offset, at));
                }
            }
            for (task, offset) in member.offsets {
                history.replicas.entry(task).or_default().insert((true, Reverse(*offset), at));
            }
        }
        history
    }

    fn replicas(&self, task: &TaskId) -> impl Iterator<Item = usize> + use<'_> {
        self.replicas.get(task).into_iter().flatten().map(|(.., member)| *member)
    }
}

/// The assignment under construction. Members and processes are identified by their indexes.
struct Builder {
    assigned: Vec<Tasks>,
    process_of: Vec<usize>,
    /// Each process's members with their numbers of tasks, the least loaded first.
    processes: Vec<BTreeSet<(usize, usize)>>,
    /// The processes in the order in which they should receive tasks, as `(load, rank, process)`. `load` is the task
    /// count of the process's least loaded member, and `rank` is that member's position within the process. Breaking
    /// ties by rank spreads tasks across processes before spreading them across the threads of one process.
    by_load: BTreeSet<(usize, usize, usize)>,
    rank: Vec<usize>,
    /// The processes that have each task.
    hosts: BTreeSet<(TaskId, usize)>,
}

impl Builder {
    fn new(members: &[MemberSpec<'_>]) -> Self {
        let mut indexes = BTreeMap::new();
        let mut builder = Self {
            assigned: vec![Tasks::new(); members.len()],
            process_of: Vec::new(),
            processes: Vec::new(),
            by_load: BTreeSet::new(),
            rank: Vec::new(),
            hosts: BTreeSet::new(),
        };
        for (at, member) in members.iter().enumerate() {
            let process = *indexes.entry(member.process_id).or_insert(builder.processes.len());
            builder.processes.resize_with(indexes.len(), BTreeSet::new);
            builder.process_of.push(process);
            if let Some(threads) = builder.processes.get_mut(process) {
                builder.rank.push(threads.len());
                threads.insert((0, at));
            }
        }
        builder.by_load = (0..indexes.len()).map(|process| (0, 0, process)).collect();
        builder
    }

    /// Assigns `tasks` as active or standby tasks, according to `role`, preferring members that already have a task's
    /// state. `total` counts these tasks plus those assigned earlier, and determines each member's fair share.
    fn place(&mut self, role: Role, total: usize, mut tasks: Vec<TaskId>, history: &History<'_>) {
        let Some(quota) = total.checked_div(self.assigned.len()) else { return };
        let above = self.assigned.iter().filter(|tasks| tasks.len() > quota).count();
        // Tasks may not divide evenly among the members. `spare` counts how many more members may take one task above
        // the quota.
        let mut spare = (total % self.assigned.len()).saturating_sub(above);
        let mut try_give = |builder: &mut Self, member: usize, task: &TaskId| {
            let load = builder.assigned.get(member).map_or(0, Tasks::len);
            let is_given = (load < quota || (load == quota && spare > 0)) && builder.give(member, role, task);
            spare -= usize::from(is_given && load == quota);
            is_given
        };
        tasks.retain(|task| !history.active.get(task).is_some_and(|member| try_give(self, *member, task)));
        tasks.retain(|task| !history.replicas(task).any(|member| try_give(self, member, task)));
        // Give each remaining task to the least loaded member whose process does not already have it. Sorting puts
        // the tasks of a subtopology next to each other, so that they go to different members.
        tasks.sort();
        for task in tasks {
            let mut processes = self.by_load.iter().map(|(.., process)| *process);
            let process = processes.find(|process| !self.hosts.contains(&(task.clone(), *process)));
            if let Some(&(_, member)) = process.and_then(|process| self.processes.get(process)?.first()) {
                self.give(member, role, &task);
            }
        }
    }

    /// Assigns a task to a member. Returns `false` if a member of the same process already has the task.
    fn give(&mut self, member: usize, role: Role, task: &TaskId) -> bool {
        let Some(&process) = self.process_of.get(member) else { return false };
        if !self.hosts.insert((task.clone(), process)) {
            return false;
        }
        if let Some(key) = self.load_key(process) {
            self.by_load.remove(&key);
        }
        if let Some((tasks, threads)) = self.assigned.get_mut(member).zip(self.processes.get_mut(process)) {
            threads.remove(&(tasks.len(), member));
            tasks.insert((role, task.clone()));
            threads.insert((tasks.len(), member));
        }
        self.by_load.extend(self.load_key(process));
        true
    }

    fn load_key(&self, process: usize) -> Option<(usize, usize, usize)> {
        let (load, member) = self.processes.get(process)?.first()?;
        Some((*load, *self.rank.get(*member)?, process))
    }
}

#[cfg(test)]
mod tests;
