//! Finding the mount that a path is in.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use crate::mount::SUBTYPE;

/// A path in a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Where the mount is.
    pub mountpoint: PathBuf,
    /// The path in it, empty for the mount itself.
    pub inside: PathBuf,
}

/// Every path at which something is mounted, with the filesystem's type; the uppermost mount last.
///
/// This reads the kernel's table and never touches a mount: one that hangs must still be found.
pub fn mounted() -> io::Result<Vec<(PathBuf, String)>> {
    let table = std::fs::read("/proc/self/mountinfo")?;
    Ok(table.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

/// See proc_pid_mountinfo(5): the mount point is the fifth field, type and source follow a single hyphen. A
/// subtype can stand before the source, where libfuse puts it too.
fn parse(line: &[u8]) -> Option<(PathBuf, String)> {
    let mut fields = line.split(|byte| *byte == b' ');
    let path = unescape(fields.nth(4)?);
    let mut fields = fields.skip_while(|field| *field != b"-").skip(1);
    let (kind, source) = (String::from_utf8_lossy(fields.next()?).into_owned(), unescape(fields.next()?));
    let kind = match String::from_utf8_lossy(&source).split_once('#') {
        Some((subtype, _)) if kind == "fuse" => format!("fuse.{subtype}"),
        _ => kind,
    };
    Some((PathBuf::from(OsString::from_vec(path)), kind))
}

/// Spaces, tabs, newlines, backslashes and hashes are written in octal.
fn unescape(field: &[u8]) -> Vec<u8> {
    let mut bytes = field.iter().copied();
    let mut found = Vec::with_capacity(field.len());
    while let Some(byte) = bytes.next() {
        let octal = |bytes: &mut dyn Iterator<Item = u8>| {
            bytes
                .take(3)
                .fold(0_u8, |value, digit| value.wrapping_mul(8).wrapping_add(digit.wrapping_sub(b'0')))
        };
        found.push(if byte == b'\\' { octal(&mut bytes) } else { byte });
    }
    found
}

/// The mount of quotafs that a path is in, if any.
pub fn find(path: &Path) -> io::Result<Option<Found>> {
    let mounts = mounted()?;
    let at = |path: &Path| {
        let holding = mounts.iter().filter(|(mountpoint, _)| path.starts_with(mountpoint));
        let (mountpoint, kind) = holding.max_by_key(|(mountpoint, _)| mountpoint.components().count())?;
        let inside = path.strip_prefix(mountpoint).ok()?.to_owned();
        (kind.strip_prefix("fuse.") == Some(SUBTYPE))
            .then(|| Found { mountpoint: mountpoint.clone(), inside })
    };
    // Only a path with symbolic links has to be looked at.
    Ok(at(&std::path::absolute(path)?).or_else(|| at(&std::fs::canonicalize(path).ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mount_table_is_read_with_its_escapes() {
        let line = br"36 35 0:32 / /mnt/a\040b\134 rw,noatime shared:1 master:2 - fuse.quotafs /data rw";
        assert_eq!(parse(line), Some((PathBuf::from(r"/mnt/a b\"), "fuse.quotafs".to_owned())));
        let line = br"36 35 0:32 / /mnt rw - fuse quotafs\043/data rw";
        assert_eq!(parse(line), Some((PathBuf::from("/mnt"), "fuse.quotafs".to_owned())));
        assert_eq!(parse(b"36 35"), None);
    }
}
