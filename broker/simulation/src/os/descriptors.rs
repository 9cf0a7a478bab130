//! File descriptors, and the objects that they refer to.

use std::collections::BTreeSet;

use super::process::ProcessId;
use super::{Kernel, Result, threads};

/// The first simulated descriptor. Lower ones are the standard streams, or were opened by the simulator itself.
const FIRST: i32 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Object {
    File(usize),
    Socket(usize),
    Poll(usize),
    /// An eventfd.
    Event(usize),
    /// A pidfd.
    Process(ProcessId),
    /// A duplicate of the socket on which Tokio learns of real signals. It is never ready.
    Idle,
}

/// The descriptors of one process.
#[derive(Default)]
pub(super) struct Table {
    objects: Vec<Option<Object>>,
    closed: BTreeSet<usize>,
}

impl Table {
    pub(super) fn take_all(&mut self) -> Vec<Object> {
        std::mem::take(self).objects.into_iter().flatten().collect()
    }
}

fn index(descriptor: i32) -> Result<usize> {
    usize::try_from(descriptor - FIRST).map_err(|_| libc::EBADF)
}

impl Kernel {
    pub(crate) fn new_object_number(&mut self) -> usize {
        self.last_object += 1;
        self.last_object
    }

    /// Fails if the calling process can open no more descriptors.
    pub(crate) fn check_descriptor_limit(&self) -> Result<()> {
        let table = &self.processes[threads::caller().process].descriptors;
        let is_full = table.closed.is_empty()
            && table.objects.len() as u64 + FIRST as u64 >= self.machine().open_files_max;
        if is_full { Err(libc::EMFILE) } else { Ok(()) }
    }

    /// Gives `object` the lowest free descriptor of the calling process.
    pub(crate) fn install(&mut self, object: Object) -> Result<i32> {
        self.check_descriptor_limit()?;
        *self.references.entry(object).or_default() += 1;
        let table = &mut self.processes[threads::caller().process].descriptors;
        let index = table.closed.pop_first().unwrap_or(table.objects.len());
        if index == table.objects.len() {
            table.objects.push(None);
        }
        table.objects[index] = Some(object);
        Ok(FIRST + index as i32)
    }

    pub(crate) fn object(&self, descriptor: i32) -> Result<Object> {
        let table = &self.processes[threads::caller().process].descriptors;
        table.objects.get(index(descriptor)?).copied().flatten().ok_or(libc::EBADF)
    }

    pub(crate) fn duplicate(&mut self, descriptor: i32) -> Result<i32> {
        let object = if descriptor < FIRST { Object::Idle } else { self.object(descriptor)? };
        self.install(object)
    }

    pub(crate) fn close(&mut self, descriptor: i32) -> Result<()> {
        let object = self.object(descriptor)?;
        let table = &mut self.processes[threads::caller().process].descriptors;
        table.objects[index(descriptor)?] = None;
        table.closed.insert(index(descriptor)?);
        self.release(object);
        Ok(())
    }

    pub(super) fn release(&mut self, object: Object) {
        let references = self.references.entry(object).or_default();
        *references -= 1;
        if *references > 0 {
            return;
        }
        self.references.remove(&object);
        self.polls.forget(object);
        match object {
            Object::File(file) => self.close_file(file),
            Object::Socket(socket) => self.close_socket(socket),
            Object::Poll(_) | Object::Event(_) | Object::Process(_) | Object::Idle => {}
        }
    }
}
