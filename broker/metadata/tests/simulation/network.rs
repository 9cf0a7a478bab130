//! A network in memory that delays, loses and parts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use metadata::quorum::{CallError, Member, Transport, Voter};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use wire::ids::BrokerId;

struct State {
    random: StdRng,
    members: BTreeMap<i32, Weak<Member>>,
    /// Controllers that reach only each other.
    apart: BTreeSet<i32>,
    loss: f64,
    messages: u64,
}

/// What all controllers share.
#[derive(Clone)]
pub(crate) struct SimNetwork(Arc<Mutex<State>>);

impl SimNetwork {
    pub(crate) fn new(seed: u64) -> Self {
        let random = StdRng::seed_from_u64(seed);
        let (members, apart) = (BTreeMap::new(), BTreeSet::new());
        Self(Arc::new(Mutex::new(State { random, members, apart, loss: 0.0, messages: 0 })))
    }

    pub(crate) fn join(&self, id: i32, member: &Arc<Member>) {
        self.0.lock().unwrap().members.insert(id, Arc::downgrade(member));
    }

    pub(crate) fn leave(&self, id: i32) {
        self.0.lock().unwrap().members.remove(&id);
    }

    pub(crate) fn split(&self, apart: BTreeSet<i32>) {
        self.0.lock().unwrap().apart = apart;
    }

    /// How many messages were sent.
    pub(crate) fn messages(&self) -> u64 {
        self.0.lock().unwrap().messages
    }

    pub(crate) fn set_loss(&self, loss: f64) {
        self.0.lock().unwrap().loss = loss;
    }

    /// One way from `from` to `to`; of a message that is lost nobody hears again.
    async fn pass(&self, from: i32, to: i32) {
        let (delay, lost) = {
            let mut state = self.0.lock().unwrap();
            state.messages += 1;
            // Some take longer than their sender waits.
            let most_us = if state.random.random_bool(0.02) { 100_000 } else { 5_000 };
            let delay = Duration::from_micros(state.random.random_range(100..most_us));
            let loss = state.loss;
            let parted = state.apart.contains(&from) != state.apart.contains(&to);
            (delay, parted || state.random.random_bool(loss))
        };
        tokio::time::sleep(delay).await;
        if lost {
            std::future::pending().await
        }
    }
}

/// One controller's end.
pub(crate) struct Port(pub(crate) i32, pub(crate) SimNetwork);

impl Transport for Port {
    async fn call(&self, to: BrokerId, _: &Voter, request: Bytes) -> Result<Bytes, CallError> {
        self.1.pass(self.0, to.0).await;
        let member = self.1.0.lock().unwrap().members.get(&to.0).and_then(Weak::upgrade);
        let down = || CallError::Unreachable(io::ErrorKind::ConnectionRefused.into());
        let answer = member.ok_or_else(down)?.answer(&request).await.ok_or_else(down)?;
        self.1.pass(to.0, self.0).await;
        Ok(answer)
    }
}
