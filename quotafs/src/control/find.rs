//! Finding the mount that a path is in.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use crate::mount::SUBTYPE;

/// A path in a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Where the mount is.
    pub mountpoint: PathBuf,
    /// The path relative to the mount point; empty for the mount point itself.
    pub inside: PathBuf,
}

/// The kernel's limit on the symbolic links in one path.
const LINKS_MAX: usize = 40;

/// A line of the mount table.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    mountpoint: PathBuf,
    kind: String,
    source: PathBuf,
}

/// Lists every mount point with its filesystem type. If several mounts are stacked on one path, the visible one comes
/// last.
///
/// This reads only the kernel's mount table and never accesses a mount, so it also works when a mount hangs.
pub fn mounted() -> io::Result<Vec<(PathBuf, String)>> {
    Ok(table()?.into_iter().map(|entry| (entry.mountpoint, entry.kind)).collect())
}

fn table() -> io::Result<Vec<Entry>> {
    let table = std::fs::read("/proc/self/mountinfo")?;
    Ok(table.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

/// Parses a line of proc_pid_mountinfo(5): the mount point is the fifth field, and the type and source follow a
/// single hyphen. By libfuse's convention, the source may have a `subtype#` prefix.
fn parse(line: &[u8]) -> Option<Entry> {
    let path = |bytes: &[u8]| PathBuf::from(OsStr::from_bytes(bytes));
    let mut fields = line.split(|byte| *byte == b' ');
    let mountpoint = path(&unescape(fields.nth(4)?));
    let mut fields = fields.skip_while(|field| *field != b"-").skip(1);
    let kind = String::from_utf8_lossy(fields.next()?).into_owned();
    let source = unescape(fields.next()?);
    let mut parts = source.splitn(2, |byte| *byte == b'#');
    Some(match (parts.next(), parts.next()) {
        (Some(subtype), Some(source)) if kind == "fuse" => Entry {
            mountpoint,
            kind: format!("fuse.{}", String::from_utf8_lossy(subtype)),
            source: path(source),
        },
        _ => Entry { mountpoint, kind, source: path(&source) },
    })
}

/// Decodes the octal escapes that mountinfo uses for spaces, tabs, newlines, backslashes and hashes.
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
    let table = table()?;
    let path = resolve(&table, &std::path::absolute(path)?)?;
    Ok(containing_mount(&table, &path)
        .map(|(entry, inside)| Found { mountpoint: entry.mountpoint.clone(), inside: inside.to_owned() }))
}

/// Returns the quotafs mount that contains the already resolved `path`, and `path` relative to that mount.
fn containing_mount<'a>(table: &'a [Entry], path: &'a Path) -> Option<(&'a Entry, &'a Path)> {
    let holding = table.iter().filter(|entry| path.starts_with(&entry.mountpoint));
    let entry = holding.max_by_key(|entry| entry.mountpoint.components().count())?;
    let inside = path.strip_prefix(&entry.mountpoint).ok()?;
    (entry.kind.strip_prefix("fuse.") == Some(SUBTYPE)).then_some((entry, inside))
}

/// Resolves `..` and symbolic links as the kernel does. Links in a mount are read from its backing directory,
/// because the mount may hang.
fn resolve(table: &[Entry], path: &Path) -> io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    let mut rest = path.to_owned();
    let mut links = 0;

    loop {
        let mut components = rest.components();
        let Some(component) = components.next() else { return Ok(resolved) };
        let mut after = components.as_path().to_owned();
        match component {
            Component::CurDir => {}
            Component::ParentDir => drop(resolved.pop()),
            component => {
                resolved.push(component);
                let target = match containing_mount(table, &resolved) {
                    Some((_, inside)) if inside.as_os_str().is_empty() => None,
                    Some((entry, inside)) => std::fs::read_link(entry.source.join(inside)).ok(),
                    None => std::fs::read_link(&resolved).ok(),
                };
                if let Some(target) = target {
                    resolved.pop();
                    (after, links) = (target.join(after), links + 1);
                }
            }
        }
        if links > LINKS_MAX {
            return Err(io::Error::from_raw_os_error(libc::ELOOP));
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mount_table_is_read_with_its_escapes() {
        let entry = |mountpoint: &str| {
            Some(Entry {
                mountpoint: mountpoint.into(),
                kind: "fuse.quotafs".to_owned(),
                source: "/data".into(),
            })
        };
        let line = br"36 35 0:32 / /mnt/a\040b\134 rw,noatime shared:1 master:2 - fuse.quotafs /data rw";
        assert_eq!(parse(line), entry(r"/mnt/a b\"));
        assert_eq!(parse(br"36 35 0:32 / /mnt rw - fuse quotafs\043/data rw"), entry("/mnt"));
        assert_eq!(parse(b"36 35"), None);
    }
}
