//! Tracks this process's incarnation id, and whether the controller has reported another process with the same broker
//! id.

use std::sync::atomic::{AtomicBool, Ordering};

use metadata::controller::incarnation_id;
use parking_lot::Mutex;
use uuid::Uuid;
use wire::ids::BrokerId;

/// The tag of a private field in BrokerRegistration responses. The controller sets it when it rejects the sender as a
/// copy of a running broker with the same directory ids. A broker opts in by including the same tag in its request.
pub(crate) const IS_COPY_TAG: i32 = 10_967;
/// The tag of a private field in BrokerHeartbeat responses. The field lists the active controller's health problems
/// as a JSON array of strings. A broker opts in by including the same tag in its request.
pub(crate) const PROBLEMS_TAG: i32 = 10_968;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// This process's incarnation id and any conflict over its broker id. Shared by registration, the listeners and
/// the health checks.
#[derive(Debug)]
pub(crate) struct Identity {
    id: BrokerId,
    /// The incarnation id. Registering again with the same one amends the registration.
    pub(super) incarnation: Uuid,
    /// Whether the last registration was rejected because another process has an active session with this broker id.
    is_duplicate: AtomicBool,
    /// This process was started on a copy of a running broker's directories, so it must never join the cluster.
    is_copy: AtomicBool,
    controller_problems: Mutex<Vec<String>>,
}

impl Identity {
    /// Creates this process's identity. `lock` is the device and inode of the lock file that the process holds. It is
    /// encoded in the incarnation id, so that the controller can tell a restart from a second process with the same
    /// broker id. Without `lock`, the incarnation id is random.
    pub(super) fn new(id: BrokerId, lock: Option<(u64, u64)>) -> Self {
        Self {
            id,
            incarnation: lock.and_then(incarnation_with_lock).unwrap_or_else(wire::ids::random_uuid),
            is_duplicate: AtomicBool::new(false),
            is_copy: AtomicBool::new(false),
            controller_problems: Mutex::default(),
        }
    }

    pub(crate) fn is_duplicate(&self) -> bool {
        self.is_duplicate.load(Ordering::Relaxed)
    }

    pub(super) fn set_duplicate(&self, is_duplicate: bool) {
        self.is_duplicate.store(is_duplicate, Ordering::Relaxed);
    }

    pub(super) fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Relaxed)
    }

    pub(super) fn mark_as_copy(&self) {
        if !self.is_copy.swap(true, Ordering::Relaxed) {
            tracing::error!("{}", self.conflict().unwrap_or_default());
        }
    }

    /// Describes the conflict over this broker's id, if there is one.
    pub(crate) fn conflict(&self) -> Option<String> {
        let id = self.id;
        if self.is_copy() {
            return Some(format!(
                "another process was running as broker {id}, and one of the two is a copy; this broker \
                 stays out of the cluster until it is restarted"
            ));
        }
        self.is_duplicate().then(|| format!("another process is registered as broker {id}"))
    }

    pub(crate) fn controller_problems(&self) -> Vec<String> {
        self.controller_problems.lock().clone()
    }

    pub(super) fn set_controller_problems(&self, problems: Vec<String>) {
        *self.controller_problems.lock() = problems;
    }
}

/// Derives an incarnation id from the lock file. It includes the boot id, because a device and an inode
/// identify a file only on one machine and until it reboots.
fn incarnation_with_lock((device, inode): (u64, u64)) -> Option<Uuid> {
    let boot_id = std::fs::read_to_string(BOOT_ID).ok().filter(|id| !id.trim().is_empty())?;
    Some(incarnation_id(format!("{} {device} {inode}", boot_id.trim()).as_bytes(), rand::random()))
}
