//! Requests to the object store. They run on threads of their own and time out without progress, so a store that
//! is slow or hangs delays only its callers.

mod buffers;
#[cfg(feature = "cloud")]
mod cloud;
mod config;
mod health;
#[cfg(feature = "cloud")]
mod http;
mod link;
mod mount;
mod progress;
mod staged;
mod window;

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use object_store::path::Path;
use object_store::{GetOptions, GetResultPayload, ObjectStore, ObjectStoreExt as _, PutPayload};
use storage::simulation::{self, Change};
use tokio::runtime::{Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

use buffers::BufferPool;
pub use config::{StoreConfig, StoreConfigError};
use health::{Failure, Health};
pub use health::{Operation, OperationCounts};
use link::Link;
pub(crate) use link::{Room, Ticket};
use mount::{Mount, Use};
use progress::{note_progress, within};
pub(crate) use staged::StagedFile;
use window::{PART_BYTES_MAX, PART_BYTES_MIN};

use crate::RemoteError;
use crate::layout::PROBES;

/// The maximum number of threads that can block on a hung filesystem store.
const BLOCKING_THREADS_MAX: usize = 32;
const WORKER_THREADS_MAX: usize = 4;
/// The most bytes that one blocking call reads from a filesystem store.
const FILE_STEP_BYTES: u64 = 512 << 10;

/// An object store client for one cluster. Paths are relative to the cluster's prefix.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) url: String,
    pub(crate) health: Health,
    pub(crate) link: Arc<Link>,
    objects: Arc<dyn ObjectStore>,
    buffers: BufferPool,
    root: Path,
    /// For a filesystem store: the configured root directory, and this cluster's subdirectory.
    directories: Option<(PathBuf, PathBuf)>,
    mount: Option<Arc<Mount>>,
    pub(crate) timeout: Duration,
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Drop for Store {
    fn drop(&mut self) {
        // Do not wait for the runtime's threads, so that a thread that hangs in a system call cannot delay shutdown.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Store {
    pub(crate) fn open(config: &StoreConfig, within: [&str; 2]) -> Result<Self, StoreConfigError> {
        let backend = config.backend()?;
        let own: Path = within.into_iter().collect();
        let directories =
            backend.directory.map(|directory| (directory.clone(), directory.join(own.as_ref())));
        // Start no separate runtime in a simulation, which must control the order of requests.
        let runtime = simulation::current().is_none().then(start_runtime).transpose()?;
        // A directory is on this machine or near it, so its first parts need not be small.
        let window_bytes = if directories.is_some() { 2 * PART_BYTES_MAX } else { PART_BYTES_MIN };
        Ok(Self {
            url: config.url.clone(),
            health: Health::default(),
            link: Link::new(config.timeout, window_bytes),
            objects: backend.objects,
            buffers: BufferPool::default(),
            root: backend.root.parts().chain(own.parts()).collect(),
            mount: directories.clone().map(|(configured, own)| Arc::new(Mount::new(configured, own))),
            directories,
            timeout: config.timeout,
            handle: runtime.as_ref().map_or_else(Handle::current, |runtime| runtime.handle().clone()),
            runtime,
        })
    }

    fn locate(&self, path: &str) -> Path {
        self.root.parts().chain(Path::from(path).parts()).collect()
    }

    /// Runs `request` on the store's runtime. Adds no timeout, so `request` must enforce its own.
    async fn run<T: Send + 'static>(
        &self,
        operation: Operation,
        path: &str,
        request: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, RemoteError> {
        let began = Instant::now();
        let timeout = self.timeout;
        let mount = self.mount.clone();
        let purpose = match operation {
            Operation::Put if path.starts_with(PROBES) => Use::Probe,
            Operation::Put => Use::Write,
            _ => Use::Read,
        };
        let checked = async move {
            let Some(mount) = mount else { return request.await };
            within(timeout, mount.confirm(purpose)).await?;
            let result = request.await;
            if purpose != Use::Read || matches!(result, Err(Failure::NotFound)) {
                within(timeout, mount.confirm(Use::Read)).await?;
            }
            result
        };
        let joined = AbortOnDropHandle::new(self.handle.spawn(checked)).await;
        let result = joined.unwrap_or_else(|error| Err(Failure::Other(error.to_string())));
        let result = result.map_err(|failure| match failure {
            Failure::NotFound if operation == Operation::Get => RemoteError::Missing(path.to_owned()),
            Failure::NotFound => RemoteError::Unavailable(format!("{path} was not found")),
            Failure::TooShort => RemoteError::damaged(path, "it is shorter than its manifest says"),
            Failure::TimedOut(after) => RemoteError::Unavailable(format!(
                "a request timed out after {} ms without progress, at {}",
                after.as_millis(),
                self.url
            )),
            Failure::Other(cause) => RemoteError::Unavailable(format!("{cause}, at {}", self.url)),
        });
        let failure =
            if let Err(RemoteError::Unavailable(cause)) = &result { Some(cause.as_str()) } else { None };
        self.health.record(operation, began.elapsed(), failure);
        result
    }

    /// Persists a filesystem store's id in the local `directory`, so that it can be checked after a restart.
    pub(crate) fn save_identity_in(&self, directory: PathBuf) {
        if let Some(mount) = &self.mount {
            mount.local.get_or_init(|| directory);
        }
    }

    pub(crate) fn expect_records(&self, are_expected: bool) {
        if let Some(mount) = &self.mount {
            mount.expects_records.store(are_expected, Ordering::Relaxed);
        }
    }

    /// Checks that a filesystem store is still mounted. Called before local records are deleted.
    pub(crate) async fn confirm_identity(&self) -> Result<(), RemoteError> {
        let Some(mount) = self.mount.clone() else { return Ok(()) };
        let confirm = async move { mount.confirm(Use::Write).await };
        self.run(Operation::List, "", within(self.timeout, confirm)).await
    }

    pub(crate) async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, RemoteError> {
        let objects = Arc::clone(&self.objects);
        let location = self.locate(path);
        let buffers = self.buffers.clone();
        let get = async move {
            let range_end = range.as_ref().map(|range| range.end);
            let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
            let is_range = options.range.is_some();
            let response = match objects.get_opts(&location, options).await.map_err(Failure::from) {
                // A range read also fails if the object is shorter than expected. Each backend reports that
                // differently, so detect it by comparing the object's size with the end of the range.
                Err(failure @ Failure::Other(_)) if is_range => {
                    let is_short =
                        objects.head(&location).await.is_ok_and(|object| Some(object.size) < range_end);
                    return Err(if is_short { Failure::TooShort } else { failure });
                }
                response => response?,
            };
            if let GetResultPayload::File(file, _) = response.payload {
                return read_file(file, response.range).await;
            }
            // Use a pooled buffer only for a range read. For a whole object, the buffer would have to be allocated at
            // whatever size the server claims.
            if !is_range {
                return Ok(response.bytes().await?);
            }
            let mut buffer = buffers.take(response.range.end.saturating_sub(response.range.start) as usize);
            let mut chunks = response.into_stream();
            while let Some(chunk) = chunks.next().await {
                buffer.extend(&chunk?);
            }
            Ok(buffer.freeze())
        };
        let content = self.run(Operation::Get, path, within(self.timeout, get)).await?;
        self.health.add_bytes(Operation::Get, content.len());
        Ok(content)
    }

    /// Frees some of the memory that is kept for downloads.
    pub(crate) fn trim_buffers(&self) {
        self.buffers.trim();
    }

    /// Writes an object durably.
    pub(crate) async fn put(&self, path: &str, pieces: Vec<Bytes>) -> Result<(), RemoteError> {
        let objects = Arc::clone(&self.objects);
        let location = self.locate(path);
        let payload = PutPayload::from_iter(pieces);
        let bytes = payload.content_length();
        let admitted = self.admit_put(path, bytes);
        let put = async move {
            admitted.map_err(|error| Failure::Other(error.to_string()))?;
            objects.put(&location, payload).await?;
            Ok(())
        };
        self.run(Operation::Put, path, Arc::clone(&self.link).write(bytes, put)).await?;
        self.health.add_bytes(Operation::Put, bytes);
        Ok(())
    }

    /// Fault injection hook: lets a simulation fail a write to a filesystem store.
    fn admit_put(&self, path: &str, bytes: usize) -> io::Result<()> {
        let Some((environment, (_, own))) = simulation::current().zip(self.directories.as_ref()) else {
            return Ok(());
        };
        environment.admit(&own.join(path), Change::Put(bytes as u64))
    }

    /// Writes an object, reads it back and compares.
    pub(crate) async fn put_verified(&self, path: &str, pieces: Vec<Bytes>) -> Result<(), RemoteError> {
        self.put(path, pieces.clone()).await?;
        let stored = self.get(path, None).await?;
        match pieces.iter().try_fold(&*stored, |rest, piece| rest.strip_prefix(&**piece)) {
            Some([]) => Ok(()),
            _ => Err(RemoteError::damaged(path, "it differs from what was just written")),
        }
    }

    /// Lists the objects in `directory`, applying `parse` to the name and size of each. If `after` is given, lists
    /// only the objects whose paths sort after it.
    pub(crate) async fn list<T: Send + 'static>(
        &self,
        directory: &str,
        after: Option<&str>,
        parse: fn(&str, u64) -> Option<T>,
    ) -> Result<Vec<T>, RemoteError> {
        let objects = Arc::clone(&self.objects);
        let prefix = self.locate(directory);
        let timeout = self.timeout;
        let after = after.map(|after| self.locate(after));
        let confirm_empty = self.confirm_empty();
        let list = async move {
            let listing = match &after {
                Some(after) => objects.list_with_offset(Some(&prefix), after),
                None => objects.list(Some(&prefix)),
            };
            let mut found = Vec::new();
            drain(timeout, listing, |object| {
                found.extend(object.location.filename().and_then(|name| parse(name, object.size)));
            })
            .await?;
            if found.is_empty() {
                confirm_empty.await?;
            }
            Ok(found)
        };
        self.run(Operation::List, directory, list).await
    }

    /// The names of the directories in a directory.
    pub(crate) async fn list_directories(&self, directory: &str) -> Result<Vec<String>, RemoteError> {
        let objects = Arc::clone(&self.objects);
        let prefix = self.locate(directory);
        let confirm_empty = self.confirm_empty();
        let list = async move {
            let found = objects.list_with_delimiter(Some(&prefix)).await?.common_prefixes;
            if found.is_empty() {
                confirm_empty.await?;
            }
            Ok(found)
        };
        let found = self.run(Operation::List, directory, within(self.timeout, list)).await?;
        Ok(found.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// Checks that an empty listing came from an object store, by reading an object that never exists. The cloud
    /// clients take any page with status 200, such as a gateway's, for an empty listing.
    fn confirm_empty(&self) -> impl Future<Output = Result<(), Failure>> + Send + use<> {
        let objects = Arc::clone(&self.objects);
        let location = self.locate(&format!("{PROBES}/absent"));
        let is_directory = self.directories.is_some();
        within(self.timeout, async move {
            if is_directory {
                return Ok(());
            }
            match objects.get(&location).await.map_err(Failure::from) {
                Err(Failure::NotFound) => Ok(()),
                Err(failure) => Err(failure),
                Ok(_) => Err(Failure::Other("the server that responds is no object store".to_owned())),
            }
        })
    }

    /// Deletes an object, if it exists.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), RemoteError> {
        let objects = Arc::clone(&self.objects);
        let location = self.locate(path);
        let delete = async move {
            match objects.delete(&location).await.map_err(Failure::from) {
                Err(Failure::NotFound) => Ok(()),
                deleted => deleted,
            }
        };
        self.run(Operation::Delete, path, within(self.timeout, delete)).await
    }

    /// Deletes a directory with everything in it.
    pub(crate) async fn delete_all(&self, directory: &str) -> Result<(), RemoteError> {
        let objects = Arc::clone(&self.objects);
        let prefix = self.locate(directory);
        let timeout = self.timeout;
        let local = self.directories.as_ref().map(|(_, own)| own.join(directory));
        let delete = async move {
            let Some(local) = local else {
                let locations = objects.list(Some(&prefix)).map(|object| object.map(|it| it.location));
                return drain(timeout, objects.delete_stream(locations.boxed()), drop).await;
            };
            // Remove the tree directly, because `object_store` would leave empty directories and temporary files
            // behind.
            match within(timeout, async { Ok(tokio::fs::remove_dir_all(&local).await) }).await? {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(Failure::Other(format!("cannot remove {}: {error}", local.display())))
                }
                _ => Ok(()),
            }
        };
        self.run(Operation::Delete, directory, delete).await
    }
}

fn start_runtime() -> Result<Runtime, StoreConfigError> {
    let workers = std::thread::available_parallelism().map_or(1, |count| count.get().min(WORKER_THREADS_MAX));
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name("remote-storage")
        .enable_all()
        .build()
        .map_err(|error| StoreConfigError::Client(format!("cannot start its threads: {error}")))
}

/// Reads a range of a filesystem store's file in steps, so that a slow network filesystem shows progress.
async fn read_file(mut file: File, range: Range<u64>) -> Result<Bytes, Failure> {
    let mut content = Vec::with_capacity(range.end.saturating_sub(range.start) as usize);
    for position in range.clone().step_by(FILE_STEP_BYTES as usize) {
        let step_bytes = FILE_STEP_BYTES.min(range.end - position);
        let step = move || {
            file.seek(SeekFrom::Start(position))?;
            if (&file).take(step_bytes).read_to_end(&mut content)? < step_bytes as usize {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            io::Result::Ok((file, content))
        };
        let read = tokio::task::spawn_blocking(step).await.unwrap_or_else(|error| Err(error.into()));
        (file, content) = read.map_err(|error| Failure::Other(format!("a read failed ({error})")))?;
        note_progress();
    }
    Ok(content.into())
}

/// Consumes a stream, applying the timeout to each item. Objects that are deleted concurrently are skipped.
async fn drain<T>(
    timeout: Duration,
    mut items: impl Stream<Item = object_store::Result<T>> + Unpin,
    mut take: impl FnMut(T),
) -> Result<(), Failure> {
    while let Some(item) = within(timeout, async { Ok(items.next().await) }).await? {
        match item.map_err(Failure::from) {
            Ok(item) => take(item),
            Err(Failure::NotFound) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}
