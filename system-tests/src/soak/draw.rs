//! Randomly generates a cluster, a subset of the fault kinds, and events of those kinds. [`super::schedule`] turns
//! the events into steps that the cluster must survive.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::Feature;
use super::events::Choices;
use super::own::OwnScenario;
use super::setup::Setup;
use crate::plan::Task;
use crate::plan::action::Action;

/// The default number of events generated per seed.
pub(crate) const EVENTS: usize = 8;

/// The number of fault kinds per run. Kept small so that each kind occurs several times and overlaps with the
/// others.
const FAULT_KINDS: std::ops::RangeInclusive<usize> = 3..=6;

/// A group of related actions, which is kept or dropped as a unit when a failing run is minimized.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    pub(super) feature: Feature,
    pub(super) actions: Vec<Action>,
    /// A fault of an application or its connections, and its end. These leave the cluster as it is.
    pub(super) tasks: Vec<Task>,
}

/// The cluster and the events that a seed generates.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Draw {
    pub(super) setup: Setup,
    pub(crate) events: Vec<Event>,
}

impl Draw {
    /// Generates the cluster and events for `seed`. A smaller `events` count yields a prefix of the same sequence.
    pub(crate) fn new(seed: u64, events: usize) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let setup = Setup::draw(&mut random);
        let damaged_node = random.random_range(1..=i32::from(setup.shape.nodes));

        let choices = Choices::draw(&setup, damaged_node, &mut random);
        let mut faults: Vec<_> = Feature::all().filter(|feature| !choices.of(*feature).is_empty()).collect();
        faults.shuffle(&mut random);
        faults.truncate(random.random_range(FAULT_KINDS));

        let events = (0..events).filter_map(|_| {
            let feature = *faults.choose(&mut random)?;
            let candidates = Choices::draw(&setup, damaged_node, &mut random).of(feature);
            Some(Event { feature, actions: candidates.choose(&mut random)?.clone(), tasks: Vec::new() })
        });
        let events = events.collect();
        Self { setup, events }
    }

    /// Generates events for a user's scenario, of the kinds that `is_wanted`.
    pub(super) fn for_own(
        own: &OwnScenario,
        seed: u64,
        events: usize,
        is_wanted: impl Fn(Feature) -> bool,
    ) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let setup = own.setup();
        let draw_event = |feature, random: &mut StdRng| {
            if OwnScenario::tolerates(feature) {
                let actions = Choices::draw(&setup, 1, random).of(feature).choose(random)?.clone();
                return Some(Event { feature, actions, tasks: Vec::new() });
            }
            Some(Event { feature, actions: Vec::new(), tasks: own.draw(feature, random)? })
        };
        let mut faults = Vec::from_iter(
            Feature::all().filter(|it| is_wanted(*it) && draw_event(*it, &mut random).is_some()),
        );
        faults.shuffle(&mut random);
        faults.truncate(random.random_range(FAULT_KINDS));
        let events =
            (0..events).filter_map(|_| draw_event(*faults.choose(&mut random)?, &mut random)).collect();
        Self { setup, events }
    }

    /// The features of the cluster and of the events.
    pub(crate) fn features(&self) -> BTreeSet<Feature> {
        self.features_where(|_| true)
    }

    /// Returns the features that a run actually exercised: those of the cluster, plus those of each event whose last
    /// action or first task appears in the `performed` step names.
    pub(crate) fn features_in(&self, performed: &[&str]) -> BTreeSet<Feature> {
        self.features_where(|event| {
            let name =
                event.actions.last().map(Action::to_string).or(event.tasks.first().map(Task::to_string));
            name.is_some_and(|name| performed.iter().any(|step| step.starts_with(&name)))
        })
    }

    fn features_where(&self, counts: impl Fn(&Event) -> bool) -> BTreeSet<Feature> {
        let faults = self.events.iter().filter(|event| counts(event)).map(|event| event.feature);
        self.setup.features.iter().copied().chain(faults).collect()
    }

    /// Keeps only the events whose fault kind satisfies `wanted`.
    pub(crate) fn retain(&mut self, wanted: impl Fn(Feature) -> bool) {
        self.events.retain(|event| wanted(event.feature));
    }

    pub(crate) fn with_events(&self, events: &[Event]) -> Self {
        Self { setup: self.setup.clone(), events: events.to_vec() }
    }
}
