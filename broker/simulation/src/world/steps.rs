//! Carries out a plan: the set-up, each step at its time, and the ending.

use tokio::sync::oneshot;
use tokio::task::spawn_local;

use super::health::{OFFSETS, TRANSACTIONS};
use super::view::Assignment;
use super::{World, within};
use crate::check::{self, Kind, report};
use crate::clients::{self, session::Coordinator};
use crate::os::clock;
use crate::plan::{Event, NodeId, Place, Target, Trigger};

const SET_UP_MS_MAX: u64 = 120_000;
const TRIGGER_MS_MAX: u64 = 20_000;
const RECOVERY_TRIGGER_MS_MAX: u64 = 60_000;

impl World {
    pub(crate) async fn carry_out(&'static self) {
        let set_up = self.disturb(&[]);
        self.build().await;
        spawn_local(self.follow_log());
        if within(SET_UP_MS_MAX, self.set_up()).await.is_none() {
            return report(Kind::NotRecovered, "the cluster cannot be set up".to_owned());
        }
        drop(set_up);
        self.note_whole();
        spawn_local(self.watch());
        clients::start(self);

        let mut events = Vec::new();
        for step in &self.plan.steps {
            clock::sleep(step.after_ms).await;
            if let Some(trigger) = &step.trigger {
                self.wait_for(trigger).await;
            }
            if matches!(step.event, Event::Disaster(_)) {
                futures::future::join_all(events.drain(..)).await;
                self.cause(&step.event).await;
            } else {
                events.push(spawn_local(self.cause(&step.event)));
            }
        }
        futures::future::join_all(events).await;
        self.end().await;
    }

    pub(super) async fn wait_for(&self, trigger: &Trigger) {
        if *trigger == Trigger::Recovery {
            within(RECOVERY_TRIGGER_MS_MAX, self.until(|| self.health.borrow().is_whole)).await;
            return;
        }
        let (sender, fired) = oneshot::channel();
        self.awaited.replace(Some((trigger.clone(), sender)));
        if let Some(Ok(node)) = within(TRIGGER_MS_MAX, fired).await {
            self.triggering.set(node);
        }
        self.awaited.take();
    }

    async fn cause(&'static self, event: &'static Event) {
        let took_effect = match event {
            Event::Fault(fault, target, duration_ms) => {
                let nodes = self.resolve(*target);
                tracing::info!("{fault:?} of {nodes:?} ({target:?}) for {duration_ms} ms");
                self.inject(fault, &nodes, *duration_ms).await
            }
            Event::Operation(operation) => {
                tracing::info!("{operation:?}");
                self.operate(operation).await
            }
            Event::Disaster(disaster) => {
                self.wait_for(&Trigger::Recovery).await;
                tracing::info!("{disaster:?}");
                self.suffer(disaster).await
            }
        };
        if took_effect.is_some() {
            check::count(&event.name());
        }
    }

    /// The topic and partition of a place.
    pub(super) fn locate(&self, place: Place) -> Option<(String, usize)> {
        match place {
            Place::Partition(topic, partition) => {
                Some((self.plan.topics.get(topic)?.name.clone(), partition))
            }
            Place::CoordinatorOf(client) => {
                let (kind, key) = self.clients.borrow().coordinated_by.get(&client)?.clone();
                let topic = if kind == Coordinator::Group { OFFSETS } else { TRANSACTIONS };
                let hash =
                    key.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
                Some((
                    topic.to_owned(),
                    hash.unsigned_abs() as usize % self.view.borrow().topics.get(topic)?.len(),
                ))
            }
        }
    }

    pub(super) fn assignment(&self, place: Place) -> Option<Assignment> {
        let (topic, partition) = self.locate(place)?;
        self.view.borrow().partition(&topic, partition).cloned()
    }

    pub(super) fn resolve(&self, target: Target) -> Vec<NodeId> {
        let followers = |place| {
            let Assignment { leader, mut replicas, .. } = self.assignment(place)?;
            replicas.retain(|replica| Some(*replica) != leader);
            Some(replicas)
        };
        let mut nodes = match target {
            Target::Node(node) => vec![node],
            Target::Leader(place) => Vec::from_iter(self.assignment(place).and_then(|it| it.leader)),
            Target::Follower(place, number) => {
                Vec::from_iter(followers(place).and_then(|all| all.into_iter().cycle().nth(number)))
            }
            Target::Followers(place) => followers(place).unwrap_or_default(),
            Target::InSync(place) => self.assignment(place).map(|it| it.in_sync).unwrap_or_default(),
            Target::Controllers(count) => {
                let (active, all) = (self.health.borrow().active_controller, self.plan.cluster.controllers);
                (0..count.min(all)).map(|number| (active + all - 1 + number) % all + 1).collect()
            }
            Target::Triggering => vec![self.triggering.get()],
            Target::All => self.plan.cluster.nodes(),
        };
        nodes.retain(|node| self.nodes.borrow().get(node).is_some_and(|node| !node.is_retired));
        nodes
    }
}
