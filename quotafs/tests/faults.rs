//! Each fault effect and condition, as seen through system calls.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use quotafs::fault::{AttributeOverride, Corruption, Effect, Kind, Only, Operation, Rule};
use quotafs::{KIB, MIB, QuotaDir};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

fn disk() -> QuotaDir {
    QuotaDir::builder().quota(MIB).seed(7).build().unwrap()
}

fn eio() -> Effect {
    Effect::Errno("EIO".parse().unwrap())
}

fn file(disk: &QuotaDir, name: &str, data: &[u8]) -> PathBuf {
    let path = disk.path().join(name);
    std::fs::write(&path, data).unwrap();
    path
}

/// Writes a pattern under a fault. Returns the reported byte count and the file's real content.
fn written_under(effect: Effect) -> (usize, Vec<u8>) {
    let disk = disk();
    let path = file(&disk, "file", &[1; 2048]);
    disk.faults().add(Rule::new("damage", effect).on([Operation::Write])).unwrap();
    let reported = File::options().write(true).open(&path).unwrap().write_at(&[2; 2048], 0).unwrap();
    assert_eq!(disk.faults().list()[0].hits, 1);
    disk.faults().clear();
    (reported, std::fs::read(path).unwrap())
}

#[test]
fn lost_torn_misdirected_and_corrupt_writes_report_success() {
    assert_eq!(written_under(Effect::Lost), (2048, vec![1; 2048]));
    assert_eq!(written_under(Effect::TornBytes(700)), (2048, [vec![2; 700], vec![1; 1348]].concat()));
    assert_eq!(
        written_under(Effect::MisdirectedBytes(2048)),
        (2048, [vec![1; 2048], vec![2; 2048]].concat())
    );
    assert_eq!(written_under(Effect::Corrupt(Corruption::Zeros)), (2048, vec![0; 2048]));

    let parts = Effect::TornParts(vec![(0, 512), (1024, 2000)]);
    let written = [vec![2; 512], vec![1; 512], vec![2; 976], vec![1; 48]].concat();
    assert_eq!(written_under(parts), (2048, written));

    let (reported, torn) = written_under(Effect::TornSectors(0.5));
    assert_eq!(reported, 2048);
    assert!(torn.chunks(512).all(|sector| sector.iter().all(|byte| *byte == sector[0])), "sectors are whole");
    assert!(torn.contains(&1) && torn.contains(&2));

    let (reported, flipped) = written_under(Effect::Corrupt(Corruption::Bit));
    assert_eq!(reported, 2048);
    assert_eq!(flipped.iter().map(|byte| (byte ^ 2).count_ones()).sum::<u32>(), 1);
}

#[test]
fn a_write_only_file_can_be_torn_without_privileges() {
    // The mount's threads inherit the capabilities of this thread.
    let mut sets = capabilities(None).unwrap();
    sets.effective -= CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH;
    set_capabilities(None, sets).unwrap();
    let disk = disk();
    let path = file(&disk, "file", b"old");
    std::fs::set_permissions(&path, Permissions::from_mode(0o200)).unwrap();

    disk.faults().add(Rule::new("torn", Effect::TornBytes(1)).on([Operation::Write])).unwrap();
    File::options().write(true).open(&path).unwrap().write_all(b"NEW").unwrap();

    std::fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
    assert_eq!(std::fs::read(path).unwrap(), b"Nld");
}

#[test]
fn short_reads_and_writes_return_short_counts() {
    assert_eq!(written_under(Effect::ShortBytes(100)), (100, [vec![2; 100], vec![1; 1948]].concat()));
    let disk = disk();
    let path = file(&disk, "file", &[1; 2048]);
    disk.faults().add(Rule::new("short", Effect::ShortBytes(100)).on([Operation::Read])).unwrap();
    let mut buffer = [0; 2048];
    assert_eq!(File::open(path).unwrap().read(&mut buffer).unwrap(), 100);
}

#[test]
fn a_short_read_is_never_the_end_of_the_file() {
    use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
    let disk = disk();
    let mut cached = File::open(file(&disk, "cached", &[1; 8000])).unwrap();
    let mapped = file(&disk, "mapped", &[1; 8000]);
    disk.faults().add(Rule::new("short", Effect::ShortBytes(100))).unwrap();
    let mut data = Vec::new();
    cached.read_to_end(&mut data).unwrap();
    assert_eq!(data, [1; 8000]);
    assert_eq!(std::fs::read(&mapped).unwrap(), [1; 8000]);

    let mapped = File::open(mapped).unwrap();
    // SAFETY: the kernel chooses an unused address.
    let map =
        unsafe { mmap(std::ptr::null_mut(), 8000, ProtFlags::READ, MapFlags::PRIVATE, &mapped, 0) }.unwrap();
    // SAFETY: the mapping has this length, and nothing changes the file.
    let data = unsafe { std::slice::from_raw_parts(map.cast::<u8>(), 8000) }.to_vec();
    // SAFETY: nothing refers to the mapping any more.
    unsafe { munmap(map, 8000) }.unwrap();
    assert_eq!(data, [1; 8000]);
}

#[test]
fn a_read_fault_holds_although_the_file_was_read_before() {
    let disk = disk();
    let path = file(&disk, "file", &[1; 2048]);
    let open = File::open(&path).unwrap();
    let mut buffer = [0; 2048];
    for _ in 0..2 {
        open.read_exact_at(&mut buffer, 0).unwrap();
        disk.faults().add(Rule::new("unreadable", eio()).on([Operation::Read])).unwrap();
        assert_eq!(open.read_exact_at(&mut buffer, 0).unwrap_err().raw_os_error(), Some(libc::EIO));
        assert_eq!(std::fs::read(&path).unwrap_err().raw_os_error(), Some(libc::EIO));
        disk.faults().clear();
    }
    let damage = Effect::Corrupt(Corruption::Random);
    disk.faults().add(Rule::new("damaged", damage).on([Operation::Read])).unwrap();
    assert_ne!(std::fs::read(&path).unwrap(), [1; 2048]);
    disk.faults().clear();
    assert_eq!(std::fs::read(&path).unwrap(), [1; 2048]);
}

#[test]
fn stale_data_is_the_content_from_when_the_rule_was_added() {
    let disk = disk();
    let path = file(&disk, "file", &[1; 6000]);
    let stale = |operation| Rule::new("stale", Effect::Corrupt(Corruption::Stale)).on([operation]);
    disk.faults().add(stale(Operation::Read)).unwrap();
    let open = File::options().write(true).open(&path).unwrap();
    open.write_all_at(&[2; 3000], 2000).unwrap();
    open.write_all_at(&[3; 3000], 5000).unwrap();
    assert_eq!(std::fs::read(&path).unwrap(), [vec![1; 6000], vec![0; 2000]].concat());
    disk.faults().clear();
    let now = [vec![1; 2000], vec![2; 3000], vec![3; 3000]].concat();
    assert_eq!(std::fs::read(&path).unwrap(), now);

    disk.faults().add(stale(Operation::Write)).unwrap();
    open.write_all_at(&[4; 8000], 0).unwrap();
    disk.faults().clear();
    assert_eq!(std::fs::read(&path).unwrap(), now);
}

#[test]
fn read_and_write_faults_apply_to_copy_file_range() {
    let disk = disk();
    let (from, to) = (file(&disk, "from", &[1; 6000]), disk.path().join("to"));
    let copied = || std::fs::copy(&from, &to).map(|_| std::fs::read(&to).unwrap());
    disk.faults().add(Rule::new("lost", Effect::Lost).at("to")).unwrap();
    assert_eq!(copied().unwrap(), [0; 6000]);
    disk.faults().replace(vec![Rule::new("unreadable", eio()).on([Operation::Read]).at("from")]).unwrap();
    assert_eq!(copied().unwrap_err().raw_os_error(), Some(libc::EIO));
    std::fs::remove_file(&to).unwrap();
    disk.faults().replace(vec![Rule::new("full", Effect::Full)]).unwrap();
    assert_eq!(copied().unwrap_err().kind(), ErrorKind::StorageFull);
    disk.faults().clear();
    assert_eq!(copied().unwrap(), [1; 6000]);
}

#[test]
fn a_hang_blocks_no_other_call_and_ends_when_its_rule_is_removed() {
    let disk = disk();
    let stuck = file(&disk, "stuck", b"data");
    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Write]).at("stuck")).unwrap();
    std::thread::scope(|threads| {
        let writers: Vec<_> = (0..20).map(|_| threads.spawn(|| std::fs::write(&stuck, "new"))).collect();
        assert!(disk.faults().wait_for_hits("hang", 1, Duration::from_secs(60)));
        file(&disk, "other", b"data");
        assert!(!writers.iter().any(|writer| writer.is_finished()));
        assert!(disk.faults().remove("hang"));
        writers.into_iter().for_each(|writer| writer.join().unwrap().unwrap());
    });
    assert_eq!(std::fs::read(stuck).unwrap(), b"new");
}

#[test]
fn rules_can_be_added_while_a_call_hangs_on_a_file_that_was_open_before() {
    let disk = disk();
    let path = file(&disk, "file", &[1; 8192]);
    let open = File::options().write(true).open(&path).unwrap();
    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Write])).unwrap();
    std::thread::scope(|threads| {
        let writer = threads.spawn(|| open.write_at(b"new", 0));
        assert!(disk.faults().wait_for_hits("hang", 1, Duration::from_secs(60)));
        disk.faults().add(Rule::new("other", eio()).on([Operation::Mkdir])).unwrap();
        assert!(!writer.is_finished());
        disk.faults().clear();
        assert_eq!(writer.join().unwrap().unwrap(), 3);
    });
}

#[test]
fn delays_and_rate_limits_take_at_least_the_configured_time() {
    let disk = disk();
    let least = |effect: Effect, writes: usize| {
        disk.faults().add(Rule::new("slow", effect).on([Operation::Write])).unwrap();
        let file = File::create(disk.path().join("file")).unwrap();
        let start = Instant::now();
        (0..writes).for_each(|_| (&file).write_all(&[1; 1000]).unwrap());
        start.elapsed()
    };
    // Only lower bounds are checked, because a busy machine may take longer.
    assert!(least(Effect::DelayMs(30), 2) >= Duration::from_millis(60));
    assert!(least(Effect::DelayUniformMs(20.0, 30.0), 2) >= Duration::from_millis(40));
    assert!(least(Effect::DelayParetoMs(20.0, 3.0), 2) >= Duration::from_millis(40));
    assert!(least(Effect::DelayNormalMs(40.0, 0.0), 2) >= Duration::from_millis(80));
    assert!(least(Effect::BytesPerSecond(50_000), 3) >= Duration::from_millis(60));
    assert!(least(Effect::OperationsPerSecond(50), 3) >= Duration::from_millis(60));
}

#[test]
fn a_disk_turns_read_only_at_the_first_hit() {
    let disk = disk();
    let path = file(&disk, "file", b"data");
    let only = Only { nth: Some(2), ..Only::default() };
    disk.faults().add(Rule::new("aborted", Effect::ReadOnly).on([Operation::Fsync]).only(only)).unwrap();
    let open = File::options().write(true).open(&path).unwrap();
    open.sync_all().unwrap();
    open.write_all_at(b"more", 0).unwrap();
    open.sync_all().unwrap();
    assert_eq!(open.write_all_at(b"lost", 0).unwrap_err().kind(), ErrorKind::ReadOnlyFilesystem);
    assert_eq!(std::fs::remove_file(&path).unwrap_err().kind(), ErrorKind::ReadOnlyFilesystem);
    let opened = File::options().write(true).open(&path);
    assert_eq!(opened.unwrap_err().kind(), ErrorKind::ReadOnlyFilesystem);
    assert_eq!(std::fs::read(&path).unwrap(), b"more");
    disk.faults().clear();
    std::fs::remove_file(&path).unwrap();
}

#[test]
fn a_disk_seems_full_and_statfs_lies() {
    let disk = disk();
    let path = file(&disk, "file", &[1; 4096]);
    let free = || {
        let space = rustix::fs::statvfs(disk.path()).unwrap();
        space.f_bavail * space.f_frsize
    };
    disk.faults().add(Rule::new("full", Effect::Full)).unwrap();
    assert_eq!(free(), 0);
    let open = File::options().write(true).open(&path).unwrap();
    open.write_all_at(&[2; 4096], 0).unwrap();
    assert_eq!(open.write_all_at(&[2; 4096], 4096).unwrap_err().kind(), ErrorKind::StorageFull);
    disk.faults().clear();
    assert_eq!(free(), MIB - 4 * KIB);
    disk.faults().add(Rule::new("lie", Effect::FreeBytes(MIB * MIB))).unwrap();
    assert_eq!(free(), MIB * MIB);
}

#[test]
fn stat_reports_overridden_attributes() {
    let disk = disk();
    let path = file(&disk, "file", &[1; 4096]);
    let claims = AttributeOverride {
        bytes: Some(10),
        mode: Some(0o4321),
        links: Some(7),
        modified_s: Some(1),
        ..AttributeOverride::default()
    };
    disk.faults().add(Rule::new("lie", Effect::Attributes(claims)).at("file")).unwrap();
    let claimed = std::fs::metadata(&path).unwrap();
    assert!(claimed.is_file());
    assert_eq!(
        (claimed.len(), claimed.mode() & 0o7777, claimed.nlink(), claimed.mtime()),
        (10, 0o4321, 7, 1)
    );
    disk.faults().clear();
    assert_eq!(std::fs::metadata(&path).unwrap().len(), 4096);
    assert_eq!(std::fs::read(&path).unwrap(), [1; 4096]);
}

#[test]
fn random_errors_are_drawn_by_weight_or_from_all_valid_errnos() {
    let disk = disk();
    let file = File::create(disk.path().join("file")).unwrap();
    let drawn = |effect: Effect| {
        disk.faults().add(Rule::new("some", effect).on([Operation::Write])).unwrap();
        let errors = (0..100).map(|_| file.write_at(&[1], 0).unwrap_err().raw_os_error().unwrap());
        errors.fold(BTreeMap::new(), |mut counts: BTreeMap<i32, u32>, errno| {
            *counts.entry(errno).or_default() += 1;
            counts
        })
    };
    let weights = [("EIO", 9), ("ENOSPC", 1), ("EROFS", 0)];
    let weighted =
        drawn(Effect::Errnos(weights.map(|(name, weight)| (name.parse().unwrap(), weight)).into()));
    assert_eq!(weighted.keys().copied().collect::<Vec<_>>(), [libc::EIO, libc::ENOSPC]);
    assert!(weighted[&libc::EIO] > weighted[&libc::ENOSPC]);
    let any = drawn(Effect::AnyErrno);
    assert!(any.len() > 5 && !any.contains_key(&libc::ENOENT), "{any:?}");
}

#[test]
fn the_caller_is_killed() {
    let disk = disk();
    let program = Some("touch".to_owned());
    let rule =
        Rule::new("kill", Effect::Kill).on([Operation::Create]).only(Only { program, ..Only::default() });
    disk.faults().add(rule).unwrap();
    let killed = Command::new("touch").arg(disk.path().join("touched")).status().unwrap();
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&killed), Some(9));
    file(&disk, "made", b"by another program");
}

const NONE: [usize; 0] = [];

/// Makes ten writes under an `EIO` rule restricted by `only`, and returns the indices of those that fail.
fn failing(disk: &QuotaDir, only: Only) -> Vec<usize> {
    let file = File::create(disk.path().join("file")).unwrap();
    disk.faults().add(Rule::new("some", eio()).on([Operation::Write]).only(only)).unwrap();
    let failed = (0..10).filter(|turn| file.write_at(&[1; 100], 100 * turn).is_err());
    let failed = failed.map(|turn| turn as usize).collect();
    disk.faults().clear();
    failed
}

#[test]
fn conditions_select_calls_by_property_and_by_count() {
    let disk = disk();
    let none = Only::default;
    assert_eq!(failing(&disk, Only { nth: Some(3), ..none() }), [2]);
    assert_eq!(failing(&disk, Only { every: Some(4), ..none() }), [3, 7]);
    assert_eq!(failing(&disk, Only { hits: Some(2), ..none() }), [0, 1]);
    assert_eq!(failing(&disk, Only { bytes: Some((250, 450)), ..none() }), [2, 3, 4]);
    assert_eq!(failing(&disk, Only { after_bytes: Some(800), ..none() }), [8, 9]);
    assert_eq!(failing(&disk, Only { file_bytes_min: Some(700), ..none() }), [7, 8, 9]);
    assert_eq!(failing(&disk, Only { file_bytes_max: Some(0), hits: Some(1), ..none() }), [0]);
    assert_eq!(failing(&disk, Only { free_bytes_below: Some(MIB), hits: Some(1), ..none() }), [1]);
    assert_eq!(failing(&disk, Only { free_bytes_from: Some(MIB + 1), ..none() }), NONE);
    assert_eq!(failing(&disk, Only { process: Some(std::process::id()), nth: Some(1), ..none() }), [0]);
    assert_eq!(failing(&disk, Only { process: Some(1), ..none() }), NONE);
    assert_eq!(failing(&disk, Only { kind: Some(Kind::Directory), ..none() }), NONE);
    assert_eq!(failing(&disk, Only { kind: Some(Kind::File), nth: Some(1), ..none() }), [0]);
    assert_eq!(failing(&disk, Only { for_ms: Some(0), ..none() }), NONE);
    assert_eq!(failing(&disk, Only { for_ms: Some(u64::MAX), nth: Some(1), ..none() }), [0]);
    assert_eq!(failing(&disk, Only { alternating_ms: Some((0, 10)), ..none() }), NONE);
    assert_eq!(failing(&disk, Only { alternating_ms: Some((10, 0)), nth: Some(1), ..none() }), [0]);
}

#[test]
fn program_names_longer_than_comm_still_match() {
    let name = "a-thread-with-a-long-name".to_owned();
    let only = |program: String| Only { program: Some(program), nth: Some(2), ..Only::default() };
    let thread = std::thread::Builder::new().name(name.clone());
    let failed =
        thread.spawn(move || (failing(&disk(), only(name)), failing(&disk(), only("a-thread".to_owned()))));
    assert_eq!(failed.unwrap().join().unwrap(), (vec![1], vec![]));
}

#[test]
fn paths_are_addressed_by_glob_and_regular_expression_and_renames_by_both_names() {
    let disk = disk();
    let failed = |rule: Rule| {
        disk.faults().replace(vec![rule]).unwrap();
        let names = ["log-1", "log-x", "new"];
        let failed = names.map(|name| std::fs::write(disk.path().join(name), "").is_err());
        let renamed = std::fs::rename(disk.path().join("new"), disk.path().join("log-1"));
        (failed, renamed.is_err())
    };
    let rule = || Rule::new("some", eio()).on([Operation::Create, Operation::Open, Operation::Rename]);
    assert_eq!(failed(rule().at("none")), ([false; 3], false));
    assert_eq!(failed(rule().at("/log-*")), ([true, true, false], true));
    let path_regex = Some("^log-[0-9]+$".to_owned());
    assert_eq!(failed(rule().only(Only { path_regex, ..Only::default() })), ([true, false, false], true));
}

#[test]
fn an_unchanged_rule_keeps_its_state_when_rules_are_replaced() {
    let disk = disk();
    let file = File::create(disk.path().join("file")).unwrap();
    let third =
        Rule::new("third", eio()).on([Operation::Write]).only(Only { nth: Some(3), ..Only::default() });
    let hang = Rule::new("hang", Effect::Hang).on([Operation::Mkdir]);
    disk.faults().replace(vec![third.clone(), hang.clone()]).unwrap();
    std::thread::scope(|threads| {
        let hanging = threads.spawn(|| std::fs::create_dir(disk.path().join("directory")));
        assert!(disk.faults().wait_for_hits("hang", 1, Duration::from_secs(60)));
        for turn in 0..5 {
            assert_eq!(file.write_at(&[1], 0).is_err(), turn == 2);
            disk.faults().replace(vec![hang.clone(), third.clone()]).unwrap();
        }
        assert!(!hanging.is_finished());
        disk.faults().replace(vec![third.clone()]).unwrap();
        hanging.join().unwrap().unwrap();
    });
}

#[test]
fn the_same_seed_hits_the_same_calls() {
    let half = || Only { probability: Some(0.5), ..Only::default() };
    let (first, second) = (failing(&disk(), half()), failing(&disk(), half()));
    assert_eq!(first, second);
    assert!(!first.is_empty() && first.len() < 10, "{first:?}");
    let others: Vec<_> = (0..5).map(|seed| QuotaDir::builder().seed(seed).build().unwrap()).collect();
    assert!(others.iter().any(|disk| failing(disk, half()) != first));
}

#[test]
fn a_rule_after_the_operation_lets_it_take_place() {
    let disk = disk();
    disk.faults().add(Rule::new("late", eio()).on([Operation::Mkdir]).after()).unwrap();
    std::fs::create_dir(disk.path().join("made")).unwrap_err();
    assert!(disk.path().join("made").is_dir());
}
