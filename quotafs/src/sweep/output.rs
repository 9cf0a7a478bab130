//! Collects a command's output in a file.
//!
//! The command gets a pipe. If it got the file, `> /dev/stdout` would open that again and truncate it.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::fs::{Mode, fchmod};
use rustix::io::{Errno, ioctl_fionbio, ioctl_fionread};

/// How long [`Output::collected_bytes`] waits for the collector, and how often it looks.
const COLLECTOR_WAIT: Duration = Duration::from_millis(100);
const COLLECTOR_POLL: Duration = Duration::from_micros(200);

#[derive(Debug)]
pub(super) struct Output {
    file: File,
    reader: PipeReader,
    writer: PipeWriter,
    /// The first error in copying. The lock is held while data is between the pipe and the file.
    error: Mutex<Option<io::Error>>,
}

impl Output {
    /// `file` must be open for appending.
    pub(super) fn new(file: File) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        ioctl_fionbio(&reader, true)?;
        // Let a command that has changed its user open `/dev/stdout`.
        fchmod(&writer, Mode::from_raw_mode(0o666))?;
        Ok(Self { file, reader, writer, error: Mutex::default() })
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    /// The descriptor for the command, which must run within [`collect_during`].
    pub(super) fn pipe(&self) -> BorrowedFd<'_> {
        self.writer.as_fd()
    }

    /// The length of all that has been printed so far.
    pub(super) fn bytes(&self) -> u64 {
        self.drain();
        self.file.metadata().map_or(0, |file| file.len())
    }

    /// Like [`bytes`](Self::bytes), but never takes the pipe's lock in the kernel, so it may miss the latest output. A
    /// command holds that lock while it waits for the disk in `sendfile`, or in a write from a mapping.
    pub(super) fn collected_bytes(&self) -> u64 {
        let deadline = Instant::now() + COLLECTOR_WAIT;
        let is_behind = || {
            let mut polled = [PollFd::new(&self.reader, PollFlags::IN)];
            poll(&mut polled, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })) != Ok(0) || self.error.is_locked()
        };
        while is_behind() && Instant::now() < deadline {
            std::thread::sleep(COLLECTOR_POLL);
        }
        self.file.metadata().map_or(0, |file| file.len())
    }

    /// Moves what the pipe holds now to the file.
    fn drain(&self) {
        let mut first_error = self.error.lock();
        let copy = || -> io::Result<()> {
            let mut data = vec![0_u8; ioctl_fionread(&self.reader)? as usize];
            if data.is_empty() {
                return Ok(());
            }
            let length = rustix::io::read(&self.reader, data.as_mut_slice())?;
            data.truncate(length);
            (&self.file).write_all(&data)
        };
        if let Err(error) = copy() {
            first_error.get_or_insert(error);
        }
    }
}

/// Copies from the pipes to their files while `run` runs, and what is left in them afterwards.
pub(super) fn collect_during<T>(outputs: [&Output; 2], run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let done = eventfd(0, EventfdFlags::CLOEXEC)?;
    let collect = || -> io::Result<()> {
        let [first, second] = outputs.map(|output| output.reader.as_fd());
        loop {
            let mut polled =
                [done.as_fd(), first, second].map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN));
            match poll(&mut polled, None) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
            outputs.into_iter().for_each(Output::drain);
            let [done, ..] = &polled;
            if !done.revents().is_empty() {
                return Ok(());
            }
        }
    };

    let result = std::thread::scope(|scope| -> io::Result<T> {
        let collector =
            std::thread::Builder::new().name("sweep-output".to_owned()).spawn_scoped(scope, collect)?;
        let result = run();
        rustix::io::write(&done, &1_u64.to_ne_bytes())?;
        collector.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        result
    })?;
    match outputs.into_iter().find_map(|output| output.error.lock().take()) {
        Some(error) => Err(error),
        None => Ok(result),
    }
}
