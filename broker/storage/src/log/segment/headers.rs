//! Walks over a log file batch by batch.

use wire::batch::{BatchError, BatchHeader, HEADER_BYTES};

use crate::FileError;
use crate::log::io::DiskFile;

/// A batch's header and position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocatedHeader {
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
}

impl LocatedHeader {
    /// The position after the batch.
    pub(crate) const fn end(&self) -> u64 {
        self.position + self.header.size_bytes() as u64
    }
}

const WINDOW_BYTES: usize = 4096;

/// Iterates over the headers of complete batches, up to `end` or the first invalid or unreadable header.
#[derive(Debug)]
pub(crate) struct HeaderIter<'a> {
    file: &'a DiskFile,
    position: u64,
    end: u64,
    window: Vec<u8>,
    window_position: u64,
    stopped_by: Option<BatchError>,
}

impl<'a> HeaderIter<'a> {
    pub(crate) const fn new(file: &'a DiskFile, position: u64, end: u64) -> Self {
        Self { file, position, end, window: Vec::new(), window_position: 0, stopped_by: None }
    }

    fn header(&mut self) -> Result<Result<BatchHeader, BatchError>, FileError> {
        let from = self.position.checked_sub(self.window_position).map_or(usize::MAX, |from| from as usize);
        let mut bytes = self.window.get(from..).unwrap_or_default();
        if bytes.len() < HEADER_BYTES {
            let max_bytes = (self.end - self.position).min(WINDOW_BYTES as u64);
            self.window = self.file.read_readable(self.position, max_bytes as usize)?;
            self.window_position = self.position;
            bytes = &self.window;
        }
        Ok(BatchHeader::parse(bytes))
    }
}

impl Iterator for HeaderIter<'_> {
    type Item = Result<LocatedHeader, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.position >= self.end || self.stopped_by.is_some() {
            return None;
        }
        let header = match self.header() {
            Ok(Ok(header)) => header,
            Ok(Err(error)) => {
                self.stopped_by = Some(error);
                return None;
            }
            Err(error) => return Some(Err(error)),
        };
        let found = LocatedHeader { position: self.position, header };
        if found.end() > self.end {
            let present_bytes = (self.end - self.position) as usize;
            self.stopped_by =
                Some(BatchError::Incomplete { needed_bytes: header.size_bytes(), present_bytes });
            return None;
        }
        self.position = found.end();
        Some(Ok(found))
    }
}
