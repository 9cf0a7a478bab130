//! Merges the remedies of several directories that one command carries out.

use super::choice::Gain;
use super::disks::Disk;
use crate::pressure::advice::Remedy;

/// A remedy for one or more directories.
pub(super) struct Merged {
    pub(super) remedy: Remedy,
    /// The options that connect to the broker of the first directory.
    pub(super) connection: Vec<String>,
    pub(super) are_inodes_short: bool,
    pub(super) directories: Vec<Gain>,
}

/// All that decides whether records are deleted for a directory.
#[derive(PartialEq, Eq)]
struct Standing {
    is_full: bool,
    is_short: bool,
    is_relieved: bool,
    is_full_without_logs: bool,
    has_had_enough: bool,
}

/// Merges the remedies that are alike. A trim grows only for a directory of the same standing, so one that is taken
/// for some directory never has the size of a need that does not count.
pub(super) fn merge(
    remedies: Vec<Merged>,
    disks: &[Disk],
    has_had_enough: impl Fn(&Disk) -> bool,
) -> Vec<Merged> {
    let standing = |merged: &Merged| {
        let disk = merged.directories.first()?.disk(disks)?;
        Some(Standing {
            is_full: disk.is_full(),
            is_short: disk.is_short(),
            is_relieved: disk.is_relieved,
            is_full_without_logs: disk.is_full_without_logs,
            has_had_enough: has_had_enough(disk),
        })
    };
    let grown = merge_by(remedies, standing);
    merge_by(grown, |merged| merged.remedy.action.trim().map(|trim| trim.offsets.clone()))
}

fn merge_by<K: PartialEq>(remedies: Vec<Merged>, key_of: impl Fn(&Merged) -> K) -> Vec<Merged> {
    let mut merged = Vec::<(K, Merged)>::new();
    'remedies: for next in remedies {
        let key = key_of(&next);
        for (other_key, other) in &mut merged {
            if *other_key == key && other.remedy.absorb(&next.remedy) {
                other.directories.extend(next.directories);
                continue 'remedies;
            }
        }
        merged.push((key, next));
    }
    merged.into_iter().map(|(_, merged)| merged).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::free::disks::Place;
    use crate::pressure::advice::usage::Freed;
    use crate::pressure::advice::{Action, Risk, Trim};

    fn disk(broker: i32, state: &str) -> Disk {
        let place = Place { broker, path: "/data".into() };
        Disk { place, state: state.to_owned(), needed_bytes: 1, ..Disk::default() }
    }

    /// Merges one trim for each disk. Returns the offset and the number of directories of each result.
    fn merged(disks: &[Disk], offsets: &[i64], supplied: &[i32]) -> Vec<(i64, usize)> {
        let remedies = disks.iter().zip(offsets).map(|(disk, offset)| {
            let trim = Trim { offsets: [(0, *offset)].into(), ..Trim::default() };
            Merged {
                remedy: Remedy::new(Risk::OldestRecords, "t", Action::Trim(trim), Freed::bytes(1)),
                connection: Vec::new(),
                are_inodes_short: false,
                directories: vec![Gain { place: disk.place.clone(), freed_bytes: 1, freed_inodes: 0 }],
            }
        });
        let merged = merge(remedies.collect(), disks, |disk| supplied.contains(&disk.place.broker));
        merged.iter().map(|it| (it.remedy.action.trim().unwrap().offsets[&0], it.directories.len())).collect()
    }

    #[test]
    fn a_trim_grows_only_for_a_directory_of_the_same_standing() {
        let full = |broker| disk(broker, "saturated");
        assert_eq!(merged(&[full(1), full(2)], &[5, 9], &[]), [(9, 2)]);
        assert_eq!(merged(&[full(1), full(2)], &[5, 9], &[2]), [(5, 1), (9, 1)]);
        for disks in [
            [full(1), disk(2, "online")],
            [full(1), Disk { is_full_without_logs: true, ..full(2) }],
            [full(1), Disk { needed_bytes: 0, ..full(2) }],
            [disk(1, "online"), Disk { is_relieved: true, ..disk(2, "online") }],
        ] {
            assert_eq!(merged(&disks, &[5, 9], &[]), [(5, 1), (9, 1)]);
            assert_eq!(merged(&disks, &[5, 5], &[]), [(5, 2)]);
        }
        assert_eq!(merged(&[full(1), disk(2, "online"), full(3)], &[5, 5, 7], &[]), [(7, 2), (5, 1)]);
    }
}
