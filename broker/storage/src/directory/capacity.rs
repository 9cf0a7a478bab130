//! Remembers how much space a log directory would have without its topics, so that it never needs more than that to
//! come back online.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Access, LogDirectory, State};
use crate::FileError;
use crate::log::io;
use crate::space::Space;

/// Holds the bytes and the inodes, separated by a space. It exists only while they lower what a return needs.
const FILE: &str = ".plimsoll_capacity";

/// An amount of bytes and inodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Room {
    pub(crate) bytes: u64,
    pub(crate) inodes: u64,
}

impl Room {
    fn max(self, other: Self) -> Self {
        Self { bytes: self.bytes.max(other.bytes), inodes: self.inodes.max(other.inodes) }
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let (bytes, inodes) = std::str::from_utf8(text).ok()?.trim().split_once(' ')?;
        Some(Self { bytes: bytes.parse().ok()?, inodes: inodes.parse().ok()? })
    }
}

/// The most room that the directory had for its ballast and its topics while it was online.
#[derive(Debug)]
pub(super) struct Capacity(Mutex<Known>);

#[derive(Clone, Copy, Debug)]
struct Known {
    /// What this process has seen.
    measured: Option<Room>,
    saved: Option<Room>,
}

impl Capacity {
    pub(super) fn load(directory: &Path) -> Self {
        let saved = io::read(&directory.join(FILE)).ok().flatten().and_then(|text| Room::parse(&text));
        Self(Mutex::new(Known { measured: None, saved }))
    }

    pub(super) fn get(&self) -> Option<Room> {
        let known = self.0.lock();
        known.measured.or(known.saved)
    }
}

pub(super) fn remove(directory: &Path) -> Result<(), FileError> {
    io::remove(&directory.join(FILE))
}

impl LogDirectory {
    /// Updates the capacity of an online directory. `in_topics` measures what deleting the topics would free.
    pub(crate) fn measure_capacity(self: &Arc<Self>, space: &Space, in_topics: impl FnOnce() -> Room) {
        if self.state() != State::Online {
            return;
        }
        let Known { measured, saved } = *self.capacity.0.lock();
        let is_ample = |room: Room| self.return_room_within(Some(room)) == self.return_room_within(None);
        let room = match measured {
            Some(room) if is_ample(room) => room,
            _ => self.present_capacity(space, in_topics()).max(measured.unwrap_or_default()),
        };
        self.capacity.0.lock().measured = Some(room);

        let wanted = if is_ample(room) { None } else { Some(room) };
        let save = || match wanted {
            // Without the file, a restart of the saturated directory asks for the whole margin.
            Some(Room { bytes, inodes }) => {
                io::unless_full(io::replace(&self.path.join(FILE), format!("{bytes} {inodes}\n").as_bytes()))
            }
            None => remove(&self.path),
        };
        if wanted != saved && self.attempt(Access::Append, save).is_ok() {
            self.capacity.0.lock().saved = wanted;
        }
    }

    fn present_capacity(&self, space: &Space, in_topics: Room) -> Room {
        let directories = 1 + self.sharers(State::Online).len() as u64;
        let inodes =
            space.free_inodes.map(|free| (free + in_topics.inodes) / directories + self.ballast.inodes());
        Room {
            bytes: (space.writable_bytes + in_topics.bytes) / directories + self.ballast.held_bytes(),
            inodes: inodes.unwrap_or(u64::MAX),
        }
    }
}
