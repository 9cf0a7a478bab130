//! Writes that bypass the page cache, whose short counts the kernel can turn into `EIO`.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use quotafs::sweep::{Fault, Step, Sweep};
use quotafs::{KIB, QuotaDir};

/// Writes with Linux AIO, and waits for the result.
fn write_asynchronously(file: &File, data: &[u8], offset: u64) -> io::Result<usize> {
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
    // SAFETY: the request and its data live until `io_destroy`, which waits for the write.
    let submitted = unsafe { libc::syscall(libc::SYS_io_submit, context, one, [&raw mut request].as_ptr()) };
    assert_eq!(submitted, 1);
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
