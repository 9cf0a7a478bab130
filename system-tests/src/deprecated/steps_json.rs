//! What released programs do with `steps.json` scripts besides reading them: writing, drawing and applying them.

use std::path::Path;

use anyhow::Context as _;

use super::random_steps::Steps;
use crate::chaos::{self, Recording};
use crate::cluster::{Cluster, Layout, MIB};
use crate::engine::{Injector, Run, Session, TestContext};
use crate::plan::action::{Action, DiskAction, Disks, Nodes, TopicAction};
use crate::plan::{Place, Plan, REFUSAL_TIMEOUT, Script, Step, Task, flood};
use crate::wait::TIMEOUT;

/// The number of steps of a [`script`].
const STEPS: usize = 15;

/// Generates a random script from `seed`, using only faults that the `steps.json` format supports.
#[must_use]
pub fn script(seed: u64) -> Script {
    let links = rustix::process::geteuid().is_root();
    let mut script = Script { nodes: 3, directories: 2, directory_bytes: 96 * MIB, links, steps: Vec::new() };
    script.steps = Steps::new(seed, &script.layout()).take(STEPS).collect();
    script
}

/// Runs the steps on a cluster under load, heals it, and checks that it recovers with every record.
///
/// # Errors
/// When a step fails, the cluster does not recover or a client saw an anomaly.
pub fn run(context: &TestContext, script: &Script) -> anyhow::Result<()> {
    script.validate()?;
    Run::new(script.plan()).run(context)
}

/// Minimizes a failing sequence of steps. No single step of the result can be removed.
///
/// # Errors
/// When `fails`, which runs a sequence and returns whether it failed, returns an error.
pub fn shorten(
    steps: Vec<Step>,
    fails: impl FnMut(&[Step]) -> anyhow::Result<bool>,
) -> anyhow::Result<Vec<Step>> {
    crate::soak::shrink(steps, fails)
}

/// Starts the workloads and runs the console, then removes all faults and checks the records. The steps are saved as
/// JSON in `file`, and with their timing in a TOML file next to it. If a file already exists, a numeric suffix is
/// added to the new file's name.
///
/// # Errors
/// When the topics cannot be made, there is no terminal, a file cannot be written or the checks fail.
pub fn run_console(cluster: &mut Cluster, script: Script, file: &Path) -> anyhow::Result<()> {
    let mut plan = chaos::plan(script.shape());
    plan.steps = script.steps.into_iter().map(|step| Action::from(step).into()).collect();
    let mut recording = Recording::create(plan.clone(), &file.with_extension("toml"))?;
    let context = TestContext::attach(cluster)?;
    let mut session = Session::start(&context, cluster, &plan)?;
    let served = chaos::serve(&mut session, &mut recording);
    context.recorder().say(&save_steps(recording.plan(), file)?);
    served.and(session.finish())
}

/// Saves the steps of a console session beside any file of that name. Returns a message for the user.
pub(crate) fn save_steps(plan: &Plan, wanted: &Path) -> anyhow::Result<String> {
    let steps = plan.steps.iter().filter(|step| !step.may_fail).filter_map(|step| match &step.task {
        Task::Do(action) => Some(Step::of(action)),
        _ => None,
    });
    let Some(steps) = steps.collect() else {
        return Ok(format!("{} is not written: that format lacks some of the steps", wanted.display()));
    };
    let shape = plan.cluster;
    let script = Script {
        nodes: shape.nodes,
        directories: shape.directories,
        directory_bytes: shape.directory_bytes,
        links: plan.layout().links,
        steps,
    };
    let (_, path) = chaos::create_new(wanted)?;
    script.write(&path)?;
    Ok(format!("saved its steps, without their timing, as {}", path.display()))
}

impl Script {
    /// The cluster's layout.
    #[must_use]
    pub fn layout(&self) -> Layout {
        let layout = Layout::new(self.nodes, self.directories).directory_bytes(self.directory_bytes);
        Layout { links: self.links, ..layout }
    }

    /// The steps that restore every node and directory from any state.
    #[must_use]
    pub fn healing(&self) -> Vec<Step> {
        let room =
            |place| [Step::Mend(place), Step::Unfill(place), Step::Resize(place, 4 * self.directory_bytes)];
        let heal = |node| {
            let places = (0..self.directories).map(move |directory| Place { node, directory });
            // Restart a node whose disk was broken, because a directory stays offline after an I/O error until a
            // restart.
            let was_broken = |step: &Step| matches!(step, Step::Break(place) if place.node == node);
            let restart = self.steps.iter().any(was_broken).then_some(Step::Kill(node));
            places.flat_map(room).chain([Step::Continue(node)]).chain(restart).chain([Step::Start(node)])
        };
        let network = self.links.then_some(Step::Rejoin);
        let nodes = (1..=i32::from(self.nodes)).flat_map(heal);
        network.into_iter().chain(nodes).chain([Step::Relieve]).collect()
    }

    /// Saves the steps, for replay with `system-tests soak --steps FILE`.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(&self, file: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)?;
        std::fs::write(file, text).with_context(|| format!("writing {}", file.display()))
    }
}

impl Step {
    /// Applies the step to the cluster.
    ///
    /// # Errors
    /// When the node or the directory does not exist, or the action fails.
    pub fn apply(self, cluster: &mut Cluster) -> anyhow::Result<()> {
        match self {
            // Pausing or resuming a node that is down is a no-op.
            Self::Pause(node) | Self::Continue(node) if !cluster.node(node)?.is_running() => Ok(()),
            _ => {
                let topics = vec![flood(u8::try_from(cluster.nodes().len())?)];
                let timeout = if self.can_be_refused() { REFUSAL_TIMEOUT } else { TIMEOUT };
                Injector::new(cluster, topics, timeout)?.apply(&self.into())
            }
        }
    }

    /// Converts an action to a `steps.json` step, or returns `None` if that format cannot express it.
    fn of(action: &Action) -> Option<Self> {
        let node = match action.nodes() {
            Some(Nodes::Ids(ids)) => *ids.first()?,
            _ => 0,
        };
        let (directory, bytes) = match action {
            Action::Disk(DiskAction::Resize(bytes), _, Disks::Index(index)) => (*index, *bytes),
            Action::Disk(_, _, Disks::Index(index)) => (*index, 0),
            Action::Topic(TopicAction::Configure(settings), _) => {
                (0, settings.values().next()?.parse().ok()?)
            }
            _ => (0, 0),
        };

        let on_disk = [
            Self::Fill,
            Self::Unfill,
            Self::Shrink,
            Self::Squeeze,
            Self::Slow,
            Self::Hang,
            Self::Break,
            Self::Mend,
        ];
        let on_node = [
            Self::Evacuate,
            Self::Kill,
            Self::Stop,
            Self::Start,
            Self::Upgrade,
            Self::Pause,
            Self::Continue,
            Self::Cut,
        ];
        let place = Place { node, directory };
        let others = [
            Self::Resize(place, bytes),
            Self::Retain(bytes),
            Self::Relieve,
            Self::DeleteRecords,
            Self::Rejoin,
        ];

        let mut candidates =
            on_disk.map(|step| step(place)).into_iter().chain(on_node.map(|step| step(node))).chain(others);
        candidates.find(|step| Action::from(*step) == *action)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::action::NodeAction;

    #[test]
    fn every_step_converts_to_an_action_and_back() {
        let steps = Steps::new(7, &Layout { links: true, ..Layout::new(3, 2) }).take(2_000);
        for step in steps.chain([Step::Slow(Place { node: 1, directory: 1 })]) {
            assert_eq!(Step::of(&step.into()), Some(step));
        }
        assert_eq!(Step::of(&Action::Node(NodeAction::PowerLoss, 1.into())), None);
    }
}
