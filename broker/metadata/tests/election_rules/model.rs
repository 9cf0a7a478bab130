//! Checks every state that three replicas can reach, with the real controller making each decision.
//!
//! A log is the list of its records' epochs. Replicas act on the controller's latest decision; the cluster simulation
//! covers stale metadata. Elections are not limited in number, because only the order of epochs matters.

use std::fmt;
use std::hash::{Hash, Hasher};

use metadata::controller::LogState;
use stateright::{Checker as _, Model, Property};
use wire::ids::{BrokerId, DirectoryId};

use super::cluster::{Cluster, MIN_ISR, TOPIC, directory, ids};

const APPENDS_MAX: usize = 2;
const KEEPS_RECORDS: &str = "a leader has every committed record";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Process {
    #[default]
    Running,
    Stopped,
    Crashed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Disk {
    #[default]
    Healthy,
    /// Saturated, and serving from the reserve.
    Serving,
    /// Saturated, and withdrawn.
    Withdrawn,
    Damaged,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    log: Vec<i32>,
    process: Process,
    disk: Disk,
    /// Whether the controller has its report for this leader epoch.
    has_reported: bool,
    /// Whether it has lost records, and the ISR has not been large enough since.
    is_lossy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Append,
    /// A follower truncates to its leader's log, or else copies one record.
    Fetch,
    LeaveIsr,
    JoinIsr,
    Stop,
    /// The broker crashes, and keeps this many records.
    Crash(usize),
    /// Every broker crashes, together with the controller. This one keeps this many records.
    CrashAll(usize),
    /// The broker restarts without the log.
    LoseLog,
    Start,
    Report,
    Become(Disk),
    /// An operator forces an election, and gives up the committed records that its winner lacks.
    ElectUnclean,
}

#[derive(Clone)]
pub(super) struct State {
    pub(super) cluster: Cluster,
    replicas: [Replica; 3],
    pub(super) committed: Vec<i32>,
    appends: usize,
    /// What the controller remembers of [`Action::CrashAll`].
    inherited_isr: Vec<i32>,
}

impl State {
    /// Everything that the future depends on, with each epoch replaced by its rank.
    fn key(&self) -> impl Eq + Hash + fmt::Debug + use<> {
        let partition = self.cluster.partition();
        let logs = self.replicas.iter().map(|replica| &replica.log).chain([&self.committed]);
        let mut epochs: Vec<_> = logs.flatten().copied().collect();
        epochs.sort_unstable();
        epochs.dedup();
        let ranked =
            |log: &[i32]| log.iter().map(|it| epochs.binary_search(it).unwrap() as i32).collect::<Vec<_>>();
        let replicas = self.replicas.each_ref().map(|it| Replica { log: ranked(&it.log), ..it.clone() });
        let mut sets = [&partition.isr, &partition.eligible, &partition.last_eligible].map(|set| ids(set));
        sets[0].sort_unstable();
        let has_written = epochs.contains(&partition.leader_epoch.0);
        let sets = (sets, self.inherited_isr.clone());
        (replicas, ranked(&self.committed), self.appends, has_written, self.cluster.leader(), sets)
    }

    fn replica(&self, id: i32) -> &Replica {
        &self.replicas[id as usize - 1]
    }

    pub(super) fn log(&self, id: i32) -> &[i32] {
        &self.replica(id).log
    }

    fn leader_log(&self) -> Option<&[i32]> {
        self.cluster.leader().map(|id| self.log(id))
    }

    fn set_isr(&mut self, change: impl FnOnce(&mut Vec<i32>)) -> Option<()> {
        let mut isr = ids(&self.cluster.partition().isr);
        change(&mut isr);
        self.cluster.set_isr(&isr).ok()
    }

    fn register(&mut self, id: i32, is_clean: bool) {
        self.cluster.register(id, is_clean, &[directory(id), directory(id).reserve()]).unwrap();
    }
}

pub(super) fn common_length(one: &[i32], other: &[i32]) -> usize {
    one.iter().zip(other).take_while(|(own, other)| own == other).count()
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.key().hash(hasher);
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.key().fmt(f)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Elections {
    min_isr: usize,
    /// Whether replicas lose records. As in KIP-966, fewer than `min_isr` do before the ISR is large enough again.
    has_losses: bool,
    /// Whether all brokers crash at once.
    has_outages: bool,
    /// The states that one disk at a time can take.
    disks: &'static [Disk],
    /// The log start offset that replicas report. A false one makes every log seem to contain every other.
    reported_start: i64,
    /// The high watermark that replicas report if they have that many records, committed or not.
    reported_high_watermark: usize,
}

impl Elections {
    const SMALL: Self = Self {
        min_isr: 2,
        has_losses: false,
        has_outages: false,
        disks: &[],
        reported_start: 0,
        reported_high_watermark: 0,
    };

    pub(super) const fn with_min_isr(min_isr: usize) -> Self {
        Self { min_isr, ..Self::SMALL }
    }

    fn apply(&self, state: &mut State, id: i32, action: Action) -> Option<()> {
        let leader_log = state.leader_log().unwrap_or_default().to_vec();
        let replica = &mut state.replicas[id as usize - 1];
        match action {
            Action::Append => {
                replica.log.push(state.cluster.partition().leader_epoch.0);
                state.appends += 1;
            }
            Action::Fetch => {
                let common = common_length(&replica.log, &leader_log);
                replica.log = leader_log[..common + usize::from(common == replica.log.len())].to_vec();
            }
            Action::LeaveIsr => state.set_isr(|isr| isr.retain(|member| *member != id))?,
            Action::JoinIsr => state.set_isr(|isr| isr.push(id))?,
            Action::Stop => {
                replica.process = Process::Stopped;
                state.cluster.stop(&[id]);
            }
            Action::Crash(kept) => {
                replica.is_lossy |= kept < replica.log.len();
                replica.log.truncate(kept);
                replica.process = Process::Crashed;
                state.cluster.stop(&[id]);
            }
            Action::CrashAll(kept) => {
                replica.is_lossy |= kept < replica.log.len();
                replica.log.truncate(kept);
                for replica in state.replicas.iter_mut().filter(|it| it.process == Process::Running) {
                    replica.process = Process::Crashed;
                }
                state.inherited_isr = ids(&state.cluster.partition().isr);
                state.inherited_isr.sort_unstable();
                state.cluster.fail_over();
                state.cluster.expire();
            }
            Action::LoseLog => {
                state.inherited_isr.retain(|member| *member != id);
                *replica = Replica { is_lossy: true, disk: replica.disk, ..Replica::default() };
                state.register(id, true);
                state.cluster.report(id, LogState::Missing);
                state.cluster.unfence(id);
            }
            Action::Start => {
                let is_clean = std::mem::take(&mut replica.process) == Process::Stopped;
                state.register(id, is_clean);
                state.cluster.unfence(id);
            }
            Action::Report => {
                replica.has_reported = true;
                let high_watermark = self.reported_high_watermark.min(replica.log.len());
                state.cluster.report_committed(id, self.reported_start, &replica.log, high_watermark);
            }
            Action::Become(disk) => {
                replica.disk = disk;
                let assigned = match disk {
                    Disk::Healthy => directory(id),
                    Disk::Serving => directory(id).reserve(),
                    Disk::Withdrawn => directory(id + 10),
                    Disk::Damaged => DirectoryId::LOST,
                };
                state.cluster.assign(id, assigned);
            }
            Action::ElectUnclean => {
                state.cluster.elect(1).ok()?;
                state.committed.truncate(common_length(&state.committed, state.leader_log()?));
            }
        }
        Some(())
    }
}

impl Model for Elections {
    type State = State;
    type Action = (i32, Action);

    fn init_states(&self) -> Vec<State> {
        let cluster = Cluster::new(&[1, 2, 3]);
        let mut state = State {
            cluster,
            replicas: Default::default(),
            committed: Vec::new(),
            appends: 0,
            inherited_isr: Vec::new(),
        };
        state.cluster.configure(TOPIC, MIN_ISR, Some(["1", "2", "3"][self.min_isr - 1])).unwrap();
        for id in [3, 2, 1] {
            state.cluster.stop(&[id]);
            state.register(id, true);
            state.cluster.unfence(id);
            state.set_isr(|isr| isr.push(id)).unwrap();
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<(i32, Action)>) {
        let partition = state.cluster.partition();
        for (id, replica) in (1..).zip(&state.replicas) {
            let others = || (1..=3).filter(|other| *other != id).map(|other| state.replica(other));
            let may_lose = self.has_losses && others().filter(|it| it.is_lossy).count() + 1 < self.min_isr;
            let mut allow = |action, is_allowed: bool| actions.extend(is_allowed.then_some((id, action)));
            if replica.process != Process::Running {
                allow(Action::Start, true);
                allow(Action::LoseLog, may_lose && !replica.log.is_empty());
                continue;
            }
            allow(Action::Stop, true);
            (0..=replica.log.len())
                .for_each(|kept| allow(Action::Crash(kept), may_lose || kept == replica.log.len()));
            for kept in (0..=replica.log.len()).filter(|kept| may_lose || *kept == replica.log.len()) {
                allow(Action::CrashAll(kept), self.has_outages && state.cluster.leader().is_some());
            }
            allow(Action::Become(Disk::Healthy), replica.disk != Disk::Healthy);
            for disk in self.disks.iter().filter(|disk| **disk != replica.disk) {
                allow(Action::Become(*disk), others().all(|other| other.disk == Disk::Healthy));
            }
            let is_in_sync = partition.isr.contains(&BrokerId(id));
            let works = matches!(replica.disk, Disk::Healthy | Disk::Serving);
            match state.leader_log() {
                None => allow(Action::Report, !replica.has_reported),
                Some(_) if state.cluster.leader() == Some(id) => {
                    allow(Action::Append, state.appends < APPENDS_MAX)
                }
                Some(leader_log) => {
                    allow(Action::Fetch, works && replica.log != leader_log);
                    allow(Action::LeaveIsr, is_in_sync);
                    allow(Action::JoinIsr, works && !is_in_sync && replica.log == leader_log);
                }
            }
        }
    }

    fn next_state(&self, before: &State, (id, action): (i32, Action)) -> Option<State> {
        let mut state = before.clone();
        self.apply(&mut state, id, action)?;
        let partition = state.cluster.partition().clone();
        if partition.leader.is_some() {
            state.inherited_isr.clear();
        }
        let is_new_epoch = partition.leader_epoch != before.cluster.partition().leader_epoch;
        for (id, replica) in (1..).zip(&mut state.replicas) {
            replica.has_reported &= !is_new_epoch && replica.process == Process::Running;
            // A clean stop matters only to a member of the ELR.
            if replica.process == Process::Stopped && !partition.eligible.contains(&BrokerId(id)) {
                replica.process = Process::Crashed;
            }
        }
        if let Some(log) = state.leader_log().filter(|_| partition.isr.len() >= self.min_isr) {
            let is_everywhere = |end: &usize| {
                partition.isr.iter().all(|it| state.replica(it.0).log.starts_with(&log[..*end]))
            };
            let end = (0..=log.len()).rfind(is_everywhere).unwrap();
            if end > state.committed.len() && log.starts_with(&state.committed) {
                state.committed = log[..end].to_vec();
            }
            state.replicas.iter_mut().for_each(|it| it.is_lossy &= it.process != Process::Running);
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(KEEPS_RECORDS, |_, state: &State| {
                state.leader_log().is_none_or(|log| log.starts_with(&state.committed))
            }),
            Property::always("healthy replicas that have all reported have a leader", |_, state: &State| {
                state.leader_log().is_some()
                    || !state.replicas.iter().all(|it| it.has_reported && it.disk == Disk::Healthy)
            }),
            Property::sometimes("unclean recovery keeps a record", |_, state: &State| {
                state.cluster.partition().recovering && !state.committed.is_empty()
            }),
        ]
    }
}

fn check(model: Elections) {
    let checker = model.checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
#[ignore = "long"]
fn soak_no_sequence_of_stops_and_crashes_loses_a_committed_record() {
    check(Elections::SMALL);
}

/// With that sabotage, the controller ranks logs by their last epoch alone, as Raft does.
#[test]
#[ignore = "long"]
fn soak_the_check_finds_the_loss_when_logs_are_not_compared() {
    let model = Elections { reported_start: i64::MAX, ..Elections::SMALL };
    model
        .checker()
        .finish_when(stateright::HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join()
        .assert_any_discovery(KEEPS_RECORDS);
}

#[test]
#[ignore = "long"]
fn soak_no_lost_log_loses_a_committed_record() {
    check(Elections { has_losses: true, ..Elections::SMALL });
}

#[test]
#[ignore = "long"]
fn soak_no_false_high_watermark_loses_a_committed_record() {
    check(Elections { has_losses: true, reported_high_watermark: 1, ..Elections::SMALL });
}

#[test]
#[ignore = "long"]
fn soak_no_outage_loses_a_committed_record() {
    check(Elections { has_outages: true, min_isr: 1, ..Elections::SMALL });
    check(Elections { has_outages: true, has_losses: true, ..Elections::SMALL });
}

#[test]
#[ignore = "long"]
fn soak_no_damaged_replica_loses_a_committed_record() {
    check(Elections { disks: &[Disk::Damaged], ..Elections::SMALL });
}

#[test]
#[ignore = "long"]
fn soak_no_saturated_replica_loses_a_committed_record() {
    check(Elections { disks: &[Disk::Serving, Disk::Withdrawn], ..Elections::SMALL });
}

#[test]
#[ignore = "long"]
fn soak_no_other_min_isr_loses_a_committed_record() {
    check(Elections::with_min_isr(1));
    check(Elections { min_isr: 3, has_losses: true, ..Elections::SMALL });
}
