//! Errno names, and the operations that can return each.

use rustix::io::Errno;
use serde::{Deserialize, Deserializer, Serialize, de};

use super::Operation;
use super::input::Quantity;

/// An error number, written by its name or its value: `EIO`, `5`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(into = "String")]
pub struct ErrorNumber(pub Errno);

/// Operations that take a path, or a name in a directory.
const ON_PATHS: &[Operation] = {
    use Operation::*;
    &[
        Lookup,
        Getattr,
        Setattr,
        Truncate,
        Readlink,
        Mknod,
        Mkdir,
        Unlink,
        Rmdir,
        Symlink,
        Rename,
        Link,
        Create,
        Open,
        Opendir,
        Statfs,
        Setxattr,
        Getxattr,
        Listxattr,
        Removexattr,
    ]
};

/// Each errno with the operations that can return it; an empty list means all. Based on the system calls' man
/// pages and the block layer's mapping of device errors.
///
/// `ENOSYS` is excluded: the kernel would treat the FUSE operation as unsupported and never send it again.
const NAMES: &[(&str, i32, &[Operation])] = {
    use Operation::*;
    const ALLOCATING: &[Operation] = &[
        Write,
        CopyFileRange,
        Fallocate,
        Truncate,
        Flush,
        Fsync,
        Fdatasync,
        Fsyncdir,
        Create,
        Mknod,
        Mkdir,
        Symlink,
        Rename,
        Link,
        Setxattr,
    ];
    const CHANGING: &[Operation] = &[
        Open,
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
    ];
    const NAMING: &[Operation] = &[Lookup, Create, Mknod, Mkdir, Unlink, Rmdir, Symlink, Rename, Link];
    const MAKING: &[Operation] = &[Create, Mknod, Mkdir, Symlink, Rename, Link, Setxattr];
    const OPENING: &[Operation] = &[Open, Create, Opendir];
    const GROWING: &[Operation] = &[Write, CopyFileRange, Fallocate, Truncate];
    &[
        ("EIO", libc::EIO, &[]),
        ("ENOSPC", libc::ENOSPC, ALLOCATING),
        ("EDQUOT", libc::EDQUOT, ALLOCATING),
        ("EROFS", libc::EROFS, CHANGING),
        ("EACCES", libc::EACCES, ON_PATHS),
        ("EPERM", libc::EPERM, CHANGING),
        ("ENOMEM", libc::ENOMEM, &[]),
        ("EINTR", libc::EINTR, &[]),
        ("EAGAIN", libc::EAGAIN, &[]),
        ("EBUSY", libc::EBUSY, &[]),
        ("ENOENT", libc::ENOENT, ON_PATHS),
        ("ENOTDIR", libc::ENOTDIR, ON_PATHS),
        ("EISDIR", libc::EISDIR, &[Open, Read, Unlink, Rename, Truncate]),
        ("ELOOP", libc::ELOOP, ON_PATHS),
        ("ENAMETOOLONG", libc::ENAMETOOLONG, NAMING),
        ("EILSEQ", libc::EILSEQ, &[Lookup, Create, Mknod, Mkdir, Symlink, Rename, Link, Read, Write]),
        ("ENODEV", libc::ENODEV, &[]),
        ("ENXIO", libc::ENXIO, &[]),
        ("ESTALE", libc::ESTALE, &[]),
        ("ETIMEDOUT", libc::ETIMEDOUT, &[]),
        ("ENOTCONN", libc::ENOTCONN, &[]),
        ("ENOLINK", libc::ENOLINK, &[]),
        ("EREMOTEIO", libc::EREMOTEIO, &[]),
        ("EUCLEAN", libc::EUCLEAN, &[]),
        ("EBADMSG", libc::EBADMSG, &[]),
        ("ENOMEDIUM", libc::ENOMEDIUM, &[]),
        ("EHWPOISON", libc::EHWPOISON, &[Read, Write, CopyFileRange]),
        ("ENOLCK", libc::ENOLCK, &[]),
        ("ENOKEY", libc::ENOKEY, &[Open, Create, Mkdir, Mknod, Symlink, Rename, Link, Truncate]),
        ("EINVAL", libc::EINVAL, &[]),
        ("EOPNOTSUPP", libc::EOPNOTSUPP, &[]),
        ("EOVERFLOW", libc::EOVERFLOW, &[Open, Getattr, Lseek, CopyFileRange, Statfs]),
        ("EFBIG", libc::EFBIG, GROWING),
        ("EMFILE", libc::EMFILE, OPENING),
        ("ENFILE", libc::ENFILE, OPENING),
        ("ETXTBSY", libc::ETXTBSY, &[Open, Write, Truncate, Fallocate, CopyFileRange]),
        ("EEXIST", libc::EEXIST, MAKING),
        ("EMLINK", libc::EMLINK, &[Link, Mkdir, Rename]),
        ("EXDEV", libc::EXDEV, &[Rename, Link, CopyFileRange]),
        ("ENOTEMPTY", libc::ENOTEMPTY, &[Rmdir, Rename]),
        ("ENODATA", libc::ENODATA, &[Getxattr, Setxattr, Removexattr, Read]),
        ("ERANGE", libc::ERANGE, &[Getxattr, Listxattr, Setxattr]),
        ("E2BIG", libc::E2BIG, &[Getxattr, Listxattr, Setxattr]),
    ]
};

impl ErrorNumber {
    /// Whether the operation can return this error.
    pub(super) fn suits(self, operation: Operation) -> bool {
        let known = NAMES.iter().find(|(_, number, _)| *number == self.0.raw_os_error());
        known.is_some_and(|(_, _, operations)| operations.is_empty() || operation.is_one_of(operations))
    }

    /// All errors that the operation can return.
    pub(super) fn all_of(operation: Operation) -> impl Iterator<Item = Self> {
        let all = NAMES.iter().map(|(_, number, _)| Self(Errno::from_raw_os_error(*number)));
        all.filter(move |errno| errno.suits(operation))
    }
}

impl PartialOrd for ErrorNumber {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ErrorNumber {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.0.raw_os_error().cmp(&other.0.raw_os_error())
    }
}

impl std::str::FromStr for ErrorNumber {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = NAMES
            .iter()
            .find(|(known, number, _)| known.eq_ignore_ascii_case(name) || name.parse() == Ok(*number));
        found.map(|(_, number, _)| Self(Errno::from_raw_os_error(*number))).ok_or_else(|| {
            let names: Vec<_> = NAMES.iter().map(|(name, ..)| *name).collect();
            format!("`{name}` is not an error that a filesystem returns; there are {}", names.join(", "))
        })
    }
}

impl<'de> Deserialize<'de> for ErrorNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parse = |name: &str| name.parse().map(|Self(errno)| errno.raw_os_error().unsigned_abs().into());
        let number =
            deserializer.deserialize_any(Quantity { expected: "an error such as \"EIO\" or 5", parse })?;
        number.to_string().parse().map_err(de::Error::custom)
    }
}

impl TryFrom<String> for ErrorNumber {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        name.parse()
    }
}

impl From<ErrorNumber> for String {
    fn from(number: ErrorNumber) -> Self {
        number.to_string()
    }
}

impl std::fmt::Display for ErrorNumber {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match NAMES.iter().find(|(_, number, _)| *number == self.0.raw_os_error()) {
            Some((name, ..)) => formatter.write_str(name),
            None => write!(formatter, "{}", self.0.raw_os_error()),
        }
    }
}
