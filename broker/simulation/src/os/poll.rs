//! Edge-triggered epoll, as Tokio uses it.

use std::collections::BTreeMap;

use super::threads::Wait;
use super::{Kernel, Object};

#[derive(Default)]
pub(super) struct Polls {
    /// The epoll instance that watches each object, and the token that it reports.
    watchers: BTreeMap<Object, (usize, u64)>,
    /// For each epoll instance, the objects that have changed since it last reported them.
    changed: BTreeMap<usize, Vec<Object>>,
}

impl Polls {
    pub(super) fn forget(&mut self, object: Object) {
        self.watchers.remove(&object);
    }
}

impl Kernel {
    pub(crate) fn watch(&mut self, poll: usize, object: Object, token: u64) {
        self.polls.watchers.insert(object, (poll, token));
        if matches!(object, Object::Socket(_) | Object::Process(_)) {
            self.notify(object);
        }
    }

    pub(crate) fn unwatch(&mut self, object: Object) {
        self.polls.forget(object);
    }

    /// Notes that `object` may have become ready.
    pub(crate) fn notify(&mut self, object: Object) {
        let Some(&(poll, _)) = self.polls.watchers.get(&object) else { return };
        let changed = self.polls.changed.entry(poll).or_default();
        if !changed.contains(&object) {
            changed.push(object);
        }
        self.scheduler.wake(Wait::Poll(poll), 1);
    }

    /// Takes up to `count` events, each with its token.
    pub(crate) fn take_events(&mut self, poll: usize, count: usize) -> Vec<(i32, u64)> {
        let Some(changed) = self.polls.changed.get_mut(&poll) else { return Vec::new() };
        let changed: Vec<_> = changed.drain(..count.min(changed.len())).collect();
        let event = |object| Some((self.readiness(object), self.polls.watchers.get(&object)?.1));
        changed.into_iter().filter_map(event).filter(|(events, _)| *events != 0).collect()
    }

    /// The `EPOLL*` bits that hold for `object`, which are also those of poll(2).
    pub(crate) fn readiness(&self, object: Object) -> i32 {
        match object {
            Object::Socket(socket) => self.sockets[socket].readiness(),
            Object::Event(_) => libc::EPOLLIN,
            Object::Process(process) if self.processes[process].exit_code.is_some() => libc::EPOLLIN,
            _ => 0,
        }
    }
}
