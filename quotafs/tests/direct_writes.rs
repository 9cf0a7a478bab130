//! Writes that bypass the page cache, whose short counts the kernel can turn into `EIO`.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quotafs::fault::{Effect, Operation, Rule};
use quotafs::sweep::{Fault, Step, Sweep};
use quotafs::{KIB, QuotaDir};

fn write_asynchronously(file: &File, data: &[u8], offset: u64) -> io::Result<usize> {
    submit_and_wait(file, data, offset, |submit| submit())
}

/// Writes with Linux AIO, and waits for the result once `caller` has submitted the write and returned.
fn submit_and_wait(
    file: &File,
    data: &[u8],
    offset: u64,
    caller: impl FnOnce(&(dyn Fn() + Sync)),
) -> io::Result<usize> {
    const IOCB_CMD_PWRITE: u16 = 1;
    // SAFETY: `iocb` has only integers.
    let mut request: libc::iocb = unsafe { std::mem::zeroed() };
    request.aio_lio_opcode = IOCB_CMD_PWRITE;
    request.aio_fildes = file.as_raw_fd().cast_unsigned();
    request.aio_buf = data.as_ptr() as u64;
    request.aio_nbytes = data.len() as u64;
    request.aio_offset = offset.cast_signed();

    let one: libc::c_long = 1;
    let no_timeout = std::ptr::null::<libc::timespec>();
    let mut context: libc::c_ulong = 0;
    let mut event = [0_i64; 4];
    // SAFETY: the kernel writes one `c_ulong`.
    assert_eq!(unsafe { libc::syscall(libc::SYS_io_setup, one, &raw mut context) }, 0);
    caller(&|| {
        let mut request = request;
        // SAFETY: the kernel copies the request, and its data lives until `io_destroy`, which waits for the write.
        let count = unsafe { libc::syscall(libc::SYS_io_submit, context, one, [&raw mut request].as_ptr()) };
        assert_eq!(count, 1);
    });
    // SAFETY: the kernel writes one `io_event`, which has four 64-bit fields.
    let ended =
        unsafe { libc::syscall(libc::SYS_io_getevents, context, one, one, &raw mut event, no_timeout) };
    // SAFETY: the call takes no pointer.
    assert_eq!((unsafe { libc::syscall(libc::SYS_io_destroy, context) }, ended), (0, 1));
    let [_, _, result, _] = event;
    usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result as i32))
}

type Write = fn(&File, &[u8], u64) -> io::Result<usize>;
const WAYS: [Write; 2] = [File::write_at, write_asynchronously];

fn create(directory: &Path, is_readable: bool) -> io::Result<File> {
    let mut options = File::options();
    options.read(is_readable).write(true).create_new(true).custom_flags(libc::O_DIRECT);
    let file = options.open(directory.join("database"))?;
    // A write that extends the file is never asynchronous.
    file.set_len(64 * KIB)?;
    Ok(file)
}

#[test]
fn a_direct_write_that_does_not_fit_gets_enospc_and_takes_no_space() {
    for write in WAYS {
        for is_readable in [false, true] {
            let disk = QuotaDir::builder().quota(16 * KIB).build().unwrap();
            let file = create(disk.path(), is_readable).unwrap();
            assert_eq!(write(&file, &[1; 32_768], 0).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
            assert_eq!(write(&file, &[1; 16_384], 32_768).unwrap(), 16_384);
        }
    }
}

#[test]
fn an_asynchronous_write_without_o_direct_fills_the_disk_and_gets_enospc() {
    for is_readable in [false, true] {
        for size in [0, 64 * KIB] {
            let disk = QuotaDir::builder().quota(16 * KIB).build().unwrap();
            let mut options = File::options();
            let file =
                options.read(is_readable).write(true).create(true).open(disk.path().join("log")).unwrap();
            file.set_len(size).unwrap();

            let mut written = 0;
            let error = loop {
                match write_asynchronously(&file, &[1; 10_000], written) {
                    Ok(count) => written += count as u64,
                    Err(error) => break error,
                }
            };
            assert_eq!(error.raw_os_error(), Some(libc::ENOSPC), "readable: {is_readable}, size: {size}");
            assert!(written >= 10_000);
            // The refused write took no space, and an ordinary write is still short.
            let rest = file.write_at(&[1; 32_768], written).unwrap_or(0);
            assert_eq!(written + rest as u64, 16 * KIB);
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Afterwards {
    Exits,
    Polls,
    Logs,
}

#[test]
fn an_asynchronous_write_gets_enospc_whatever_its_thread_does_afterwards() {
    const TIMEOUT: Duration = Duration::from_secs(60);
    for afterwards in [Afterwards::Exits, Afterwards::Polls, Afterwards::Logs] {
        let disk = QuotaDir::builder().quota(16 * KIB).build().unwrap();
        let [data, log] = ["data", "log"].map(|name| {
            disk.faults().add(Rule::new(name, Effect::Hang).on([Operation::Write]).at(name)).unwrap();
            File::create(disk.path().join(name)).unwrap()
        });
        data.set_len(64 * KIB).unwrap();

        let deadline = Instant::now() + TIMEOUT;
        let is_pending = || disk.volume().status().unwrap().mount.refusals == 0 && Instant::now() < deadline;
        let is_refused = AtomicBool::new(false);
        let result = submit_and_wait(&data, &[1; 32_768], 0, |submit| {
            std::thread::scope(|scope| {
                let thread = scope.spawn(|| {
                    submit();
                    match afterwards {
                        Afterwards::Exits => {}
                        Afterwards::Polls => {
                            while !is_refused.load(Ordering::Relaxed) {
                                std::hint::spin_loop();
                            }
                        }
                        Afterwards::Logs => log.write_all_at(b"submitted\n", 0).unwrap(),
                    }
                });
                match afterwards {
                    Afterwards::Exits => thread.join().unwrap(),
                    Afterwards::Polls => assert!(disk.faults().wait_for_hits("data", 1, TIMEOUT)),
                    Afterwards::Logs => assert!(disk.faults().wait_for_hits("log", 1, TIMEOUT)),
                }
                disk.faults().remove("data");
                while is_pending() {
                    std::thread::sleep(Duration::from_millis(1));
                }
                is_refused.store(true, Ordering::Relaxed);
                disk.faults().clear();
            });
        });
        assert_eq!(result.unwrap_err().raw_os_error(), Some(libc::ENOSPC), "{afterwards:?}");
    }
}

#[test]
fn a_write_that_cannot_be_short_gets_enospc_from_a_full_backing_filesystem() {
    for write in WAYS {
        let backing = QuotaDir::builder().quota(16 * KIB).build().unwrap();
        let disk = QuotaDir::builder().parent(backing.path()).build().unwrap();
        let file = create(disk.path(), false).unwrap();
        assert_eq!(write(&file, &[1; 32_768], 0).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
        assert_eq!(disk.status().unwrap().mount.used_bytes, 16 * KIB);
    }
}

#[test]
fn a_sweep_finds_an_ignored_short_count_of_a_direct_write() {
    for write in WAYS {
        let workload = Step::function(move |disk| {
            let _count = write(&create(disk.path(), true)?, &[1; 16_384], 0)?;
            Ok(disk.print("saved")?)
        });
        let check = Step::function(|disk| {
            if disk.output()?.is_empty()
                || std::fs::read(disk.path().join("database"))?.starts_with(&[1; 16_384])
            {
                Ok(())
            } else {
                Err("lost".into())
            }
        });
        let saved = tempfile::tempdir().unwrap();
        let sweep = Sweep::new(workload, check).faults([Fault::ShortWrite]).jobs(1);
        let report = sweep.save_to(saved.path()).run().unwrap();
        assert!(report.failures.iter().any(|failure| failure.cause.contains("a short count")), "{report}");
    }
}
