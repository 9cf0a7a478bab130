//! Directories. Changes of names reach the disk in order, as through a journal.

use std::collections::BTreeMap;

use super::content::WRITEBACK_MS;
use super::{Disk, Inode, InodeId, ROOT, Survival};
use crate::os::{Result, clock};
use crate::random::Random;

const NAME_BYTES_MAX: usize = 255;

/// A name in a directory.
pub(crate) type Name<'a> = (InodeId, &'a str);

/// One atomic change, with what each of its names referred to before.
#[derive(Clone)]
pub(super) struct Change {
    time_ms: u64,
    before: Vec<(InodeId, String, Option<InodeId>)>,
}

impl Disk {
    pub(crate) fn entries(&self, directory: InodeId) -> Result<&BTreeMap<String, InodeId>> {
        self.inodes[directory].entries.as_ref().ok_or(libc::ENOTDIR)
    }

    pub(crate) fn lookup(&self, (directory, name): Name<'_>) -> Result<InodeId> {
        if name.is_empty() || name == "." {
            return Ok(directory);
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(libc::ENAMETOOLONG);
        }
        self.entries(directory)?.get(name).copied().ok_or(libc::ENOENT)
    }

    /// Follows `path` from `start` up to its last name.
    pub(crate) fn resolve<'a>(&self, start: InodeId, path: &'a str) -> Result<Name<'a>> {
        let mut name = (start, "");
        for next in path.split('/').filter(|next| !next.is_empty()) {
            name = (self.lookup(name)?, next);
        }
        Ok(name)
    }

    /// The inode of a path from the disk's root.
    pub(crate) fn find(&self, path: &str) -> Result<InodeId> {
        self.lookup(self.resolve(ROOT, path)?)
    }

    /// The names in the directory at a path from the disk's root. There are none if it is missing.
    pub(crate) fn list(&self, path: &str) -> Vec<String> {
        self.find(path)
            .and_then(|directory| self.entries(directory))
            .into_iter()
            .flat_map(BTreeMap::keys)
            .cloned()
            .collect()
    }

    pub(crate) fn create(&mut self, name: Name<'_>, is_directory: bool, wall_ms: i64) -> Result<InodeId> {
        self.check_free(name)?;
        if self.free_inodes() == 0 || (is_directory && self.free_blocks() == 0) {
            return Err(self.no_space());
        }
        self.inodes.push(Inode {
            entries: is_directory.then(BTreeMap::new),
            modified_ms: wall_ms,
            is_write_only: name.1 == ".plimsoll_ballast",
            ..Inode::default()
        });
        let inode = self.inodes.len() - 1;
        self.commit(&[(name, Some(inode))]);
        Ok(inode)
    }

    pub(crate) fn link(&mut self, inode: InodeId, name: Name<'_>) -> Result<()> {
        self.check_free(name)?;
        self.commit(&[(name, Some(inode))]);
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: Name<'_>, is_directory: bool) -> Result<()> {
        self.check_removable(self.lookup(name)?, is_directory)?;
        self.commit(&[(name, None)]);
        Ok(())
    }

    pub(crate) fn rename(&mut self, from: Name<'_>, to: Name<'_>) -> Result<()> {
        let inode = self.lookup(from)?;
        match self.lookup(to) {
            Ok(replaced) if replaced == inode => return Ok(()),
            Ok(replaced) => self.check_removable(replaced, self.inodes[inode].entries.is_some())?,
            Err(_) => self.check_free(to)?,
        }
        self.commit(&[(to, Some(inode)), (from, None)]);
        Ok(())
    }

    pub(super) fn sync_names(&mut self, directory: InodeId) {
        let is_within = |change: &Change| change.before.iter().any(|(parent, ..)| *parent == directory);
        if let Some(last) = self.journal.iter().rposition(is_within) {
            self.journal.drain(..=last);
        }
    }

    pub(super) fn lose_names(&mut self, survival: Survival, random: &mut Random) -> bool {
        self.write_back_names();
        let kept = if survival == Survival::Nothing { 0 } else { random.index(self.journal.len() + 1) };
        let lost = self.journal.split_off(kept);
        self.journal.clear();
        for (directory, name, inode) in lost.iter().flat_map(|change| &change.before).rev() {
            self.set((*directory, name), *inode);
        }
        !lost.is_empty()
    }

    fn check_free(&self, name: Name<'_>) -> Result<()> {
        match self.lookup(name) {
            Ok(_) => Err(libc::EEXIST),
            Err(libc::ENOENT) if self.inodes[name.0].links > 0 => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn check_removable(&self, inode: InodeId, is_directory: bool) -> Result<()> {
        match &self.inodes[inode].entries {
            Some(_) if !is_directory => Err(libc::EISDIR),
            Some(entries) if !entries.is_empty() => Err(libc::ENOTEMPTY),
            None if is_directory => Err(libc::ENOTDIR),
            _ => Ok(()),
        }
    }

    fn commit(&mut self, names: &[(Name<'_>, Option<InodeId>)]) {
        self.note_writer();
        self.write_back_names();
        let before =
            names.iter().map(|&(name, inode)| (name.0, name.1.to_owned(), self.set(name, inode))).collect();
        self.journal.push_back(Change { time_ms: clock::now_ms(), before });
    }

    fn write_back_names(&mut self) {
        let now_ms = clock::now_ms();
        while self.journal.front().is_some_and(|change| now_ms >= change.time_ms + WRITEBACK_MS) {
            self.journal.pop_front();
        }
    }

    /// Makes `name` refer to `inode`, and returns what it referred to before.
    fn set(&mut self, (directory, name): Name<'_>, inode: Option<InodeId>) -> Option<InodeId> {
        let entries = self.inodes[directory].entries.as_mut().expect("a name is in a directory");
        let before = match inode {
            Some(inode) => entries.insert(name.to_owned(), inode),
            None => entries.remove(name),
        };
        if let Some(inode) = inode {
            self.change(inode, |inode| inode.links += 1);
        }
        if let Some(inode) = before {
            self.change(inode, |inode| inode.links -= 1);
        }
        before
    }
}
