//! The filesystem operations that a fault rule can match.

use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::Kind;

macro_rules! operations {
    ($($name:ident)*) => {
        /// A FUSE operation, named after the system call that causes it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        #[expect(missing_docs, reason = "each is called as the system call is")]
        pub enum Operation {
            $($name),*
        }

        impl Operation {
            /// All operations.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

operations! {
    Lookup Getattr Setattr Truncate Readlink Mknod Mkdir Unlink Rmdir Symlink Rename Link Create Open Read Write Flush
    Fsync Fdatasync Fallocate Lseek CopyFileRange Opendir Readdir Fsyncdir Statfs Setxattr Getxattr Listxattr
    Removexattr
}

/// Named groups of operations. A rule can give a group's name instead of listing its members.
const GROUPS: [(&str, &[Operation]); 4] = {
    use Operation::*;
    [
        ("data", &[Read, Write, CopyFileRange]),
        ("sync", &[Fsync, Fdatasync, Fsyncdir]),
        ("names", &[Create, Mknod, Mkdir, Unlink, Rmdir, Symlink, Rename, Link]),
        (
            "changes",
            &[
                Create,
                Mknod,
                Mkdir,
                Unlink,
                Rmdir,
                Symlink,
                Rename,
                Link,
                Write,
                CopyFileRange,
                Fallocate,
                Truncate,
                Setattr,
                Setxattr,
                Removexattr,
            ],
        ),
    ]
};

/// System call names that a rule can use in place of the FUSE operation that they cause, such as `close` for `flush`.
const ALIASES: [(Operation, &[&str]); 14] = {
    use Operation::*;
    [
        (Flush, &["close"]),
        (Write, &["pwrite", "pwrite64", "writev", "pwritev"]),
        (Read, &["pread", "pread64", "readv", "preadv"]),
        (Open, &["openat"]),
        (Create, &["creat"]),
        (Getattr, &["stat", "fstat", "lstat", "statx"]),
        (Setattr, &["chmod", "fchmod", "chown", "fchown", "utimes", "utimensat"]),
        (Truncate, &["ftruncate"]),
        (Rename, &["renameat", "renameat2"]),
        (Unlink, &["unlinkat"]),
        (Mkdir, &["mkdirat"]),
        (Readdir, &["getdents", "getdents64"]),
        (Statfs, &["fstatfs", "statvfs"]),
        (Fallocate, &["posix_fallocate"]),
    ]
};

impl Operation {
    /// Whether the operation writes data, and returns its count.
    pub(crate) fn writes_data(self) -> bool {
        matches!(self, Self::Write | Self::CopyFileRange)
    }

    /// Resolves an operation name, a system call alias or a group name such as `sync` to its operations.
    pub fn named(name: &str) -> Result<Vec<Self>, String> {
        let name = &*name.trim().to_ascii_lowercase().replace('-', "_");
        if let Some((operation, _)) = ALIASES.iter().find(|(_, aliases)| aliases.contains(&name)) {
            return Ok(vec![*operation]);
        }
        if let Some(operation) = Self::ALL.iter().find(|operation| operation.to_string() == name) {
            return Ok(vec![*operation]);
        }
        let group =
            GROUPS.iter().find(|(group, _)| *group == name).map(|(_, operations)| operations.to_vec());
        group.ok_or_else(|| {
            let groups = GROUPS.iter().map(|(name, _)| (*name).to_owned());
            let names: Vec<_> = groups.chain(Self::ALL.iter().map(ToString::to_string)).collect();
            format!("`{name}` is not an operation; there are {}", names.join(", "))
        })
    }

    /// Whether the operation modifies the filesystem.
    pub fn changes(self) -> bool {
        self.is_in("changes")
    }

    /// Whether the operation syncs a file or directory.
    pub fn is_sync(self) -> bool {
        self.is_in("sync")
    }

    /// Whether the operation creates, removes or renames a directory entry.
    pub fn is_about_names(self) -> bool {
        self.is_in("names")
    }

    /// Whether the operation takes a file offset.
    pub(crate) fn has_range(self) -> bool {
        self.is_in("data") || matches!(self, Self::Fallocate | Self::Truncate)
    }

    /// The type of file that the operation creates, if any.
    pub(super) fn created_kind(self) -> Option<Kind> {
        match self {
            Self::Create => Some(Kind::File),
            Self::Mkdir => Some(Kind::Directory),
            Self::Symlink => Some(Kind::Symlink),
            Self::Mknod => Some(Kind::Special),
            _ => None,
        }
    }

    /// The operation groups, such as `sync`, that include this operation.
    pub(super) fn groups(self) -> impl Iterator<Item = &'static [Self]> {
        GROUPS.iter().map(|(_, operations)| *operations).filter(move |operations| operations.contains(&self))
    }

    /// Whether the response describes an inode, which the kernel may cache.
    pub(super) fn returns_inode(self) -> bool {
        use Operation::{
            Create, Getattr, Link, Lookup, Mkdir, Mknod, Open, Opendir, Setattr, Symlink, Truncate,
        };
        let returning =
            [Create, Getattr, Link, Lookup, Mkdir, Mknod, Open, Opendir, Setattr, Symlink, Truncate];
        self.is_one_of(&returning)
    }

    fn is_in(self, group: &str) -> bool {
        GROUPS.iter().any(|(name, operations)| *name == group && operations.contains(&self))
    }

    pub(super) fn is_one_of(self, operations: &[Self]) -> bool {
        operations.contains(&self)
    }
}

impl std::fmt::Display for Operation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}

/// Deserializes operation and group names from a list or a comma-separated string.
pub(super) fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Operation>, D::Error> {
    struct List;

    impl<'de> Visitor<'de> for List {
        type Value = Vec<Operation>;

        fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            formatter.write_str("a list of operations, such as [\"write\", \"sync\"]")
        }

        fn visit_str<E: de::Error>(self, names: &str) -> Result<Self::Value, E> {
            let named: Result<Vec<_>, _> = names.split(',').map(Operation::named).collect();
            Ok(named.map_err(E::custom)?.concat())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut names: A) -> Result<Self::Value, A::Error> {
            let mut operations = Vec::new();
            while let Some(name) = names.next_element::<String>()? {
                operations.extend(Self.visit_str::<A::Error>(&name)?);
            }
            Ok(operations)
        }
    }

    deserializer.deserialize_any(List)
}
