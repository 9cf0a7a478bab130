//! Detects fault rules that can never fire, because no filesystem call can meet their conditions.

use super::{Kind, Only, Operation, Rule};

/// The reason why a rule can never fire, if there is one.
pub(super) fn reason(rule: &Rule) -> Option<&'static str> {
    let operations = Operation::ALL.iter().copied().filter(|operation| rule.matches_operation(*operation));
    let conflicts: Vec<_> = operations.map(|operation| conflict(&rule.only, operation)).collect();
    match conflicts.first() {
        None => Some("it can never fire: no operation can return all of these errors"),
        Some(first) if conflicts.iter().all(Option::is_some) => *first,
        Some(_) => contradiction(&rule.only),
    }
}

/// Returns an error message if no call can satisfy the conditions.
fn contradiction(only: &Only) -> Option<&'static str> {
    let is_skipped = |(nth, every): (u64, u64)| !nth.is_multiple_of(every);
    first_of([
        (only.for_ms == Some(0), "it can never fire: `for_ms` is 0"),
        (
            only.alternating_ms.is_some_and(|(on, _)| on == 0),
            "it can never fire: `alternating_ms` is on for 0",
        ),
        (only.probability == Some(0.0), "it can never fire: `probability` is 0"),
        (only.program.as_deref() == Some(""), "it can never fire: `program` is empty"),
        (
            only.nth.zip(only.every).is_some_and(is_skipped),
            "it can never fire: `nth` is no multiple of `every`",
        ),
        (
            only.free_bytes_below.is_some_and(|below| below <= only.free_bytes_from.unwrap_or(0)),
            "it can never fire: `free_bytes_below` must be above 0 and above `free_bytes_from`",
        ),
    ])
}

/// Returns an error message if no call of `operation` can satisfy the conditions.
fn conflict(only: &Only, operation: Operation) -> Option<&'static str> {
    let is_empty = operation.created_kind().is_some();
    first_of([
        (
            only.bytes.is_some() && !operation.has_range(),
            "it can never fire: `bytes` is for read, write, copy_file_range, fallocate and truncate",
        ),
        (
            only.after_bytes.is_some_and(|bytes| bytes > 0)
                && (!operation.has_range() || operation == Operation::Truncate),
            "it can never fire: `after_bytes` needs read, write, copy_file_range or fallocate",
        ),
        (
            only.kind.is_some_and(|kind| !applies_to(operation, kind)),
            "it can never fire: none of its operations applies to this `kind` of file",
        ),
        (
            is_empty && only.file_bytes_min.is_some_and(|bytes| bytes > 0),
            "it can never fire: a file that is being created is shorter than `file_bytes_min`",
        ),
    ])
}

fn applies_to(operation: Operation, kind: Kind) -> bool {
    use Operation::*;
    match operation {
        Create | Open | Read | Write | Flush | Fsync | Fdatasync | Fallocate | Lseek | CopyFileRange
        | Truncate => kind == Kind::File,
        Mkdir | Rmdir | Opendir | Readdir | Fsyncdir => kind == Kind::Directory,
        Symlink | Readlink => kind == Kind::Symlink,
        Mknod => kind == Kind::Special,
        Unlink | Link => kind != Kind::Directory,
        Lookup | Getattr | Setattr | Rename | Statfs | Setxattr | Getxattr | Listxattr | Removexattr => true,
    }
}

fn first_of<const N: usize>(reasons: [(bool, &'static str); N]) -> Option<&'static str> {
    reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}
