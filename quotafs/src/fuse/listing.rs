//! Fills the replies to `readdir` and `readdirplus`.

use fuser::{Generation, INodeNo, ReplyDirectory, ReplyDirectoryPlus};
use rustix::io::Errno;

use super::reply::{attributes, entry_attributes, kind, ttl};
use crate::fault::Caching;
use crate::volume::{HandleId, InodeId, Result, Volume};

/// Lists names and types, for `readdir`.
pub(super) fn names(volume: &Volume, open: HandleId, offset: u64, reply: &mut ReplyDirectory) -> Result<()> {
    volume.read_directory(open, offset, reply.remaining_capacity(), &mut |entry| {
        Ok(!reply.add(INodeNo(entry.number), entry.next, kind(entry.kind), entry.name))
    })
}

/// Lists names and attributes, for `readdirplus`. As FUSE requires, each entry returned increments its inode's lookup
/// count.
pub(super) fn entries(
    volume: &Volume,
    (id, open): (InodeId, HandleId),
    offset: u64,
    caching: Caching,
    reply: &mut ReplyDirectoryPlus,
) -> Result<()> {
    let ttl = ttl(caching);
    volume.read_directory(open, offset, reply.remaining_capacity(), &mut |entry| {
        if entry.name == "." || entry.name == ".." {
            let mut found = attributes(&volume.attributes(id)?);
            found.ino = INodeNo(entry.number);
            return Ok(!reply.add(entry.next, entry.name, &ttl, &found, Generation(0)));
        }
        let found = match volume.lookup(id, entry.name) {
            Err(Errno::NOENT) => return Ok(true),
            found => found?,
        };
        let (attributes, ttl) = entry_attributes(&found, caching);
        let full = reply.add(entry.next, entry.name, &ttl, &attributes, Generation(0));
        if full {
            volume.forget(found.attributes.id, 1);
        }
        Ok(!full)
    })
}
