//! Remote storage for a cluster on this machine: a directory on quotafs, or an S3 server.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::Context as _;
use rustix::process::Signal;

use super::{Cluster, Disk, Layout, MIB};
use crate::cluster::backend::{Backend as _, Loopback, Medium, Process, Skip};
use crate::report::{Recorder, Subject};
use crate::wait::{self, Probe, TIMEOUT};

const BUCKET: &str = "cold";
const ACCESS_KEY: &str = "plimsoll";
const SECRET_KEY: &str = "plimsoll-test";
const S3_PORT: u16 = 29_000;

/// A kind of remote storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreKind {
    Directory,
    /// MinIO, which `ci/lib/tools` installs.
    S3,
}

/// A remote store for tiered storage. It must outlive the cluster that uses it.
#[derive(Debug)]
pub(crate) struct RemoteStore {
    // Declared first, so that the server exits before its disk is dropped.
    server: Option<(Box<dyn Process>, SocketAddr)>,
    disk: Disk,
}

impl RemoteStore {
    pub(crate) fn start(folder: &Path, kind: StoreKind) -> anyhow::Result<Self> {
        let folder = folder.join("remote");
        let host = Loopback.hosts(&folder, &[1])?.pop().context("there is no host")?;
        let medium = match kind {
            StoreKind::Directory => Medium::Quota { bytes: 4096 * MIB, power_loss: true },
            StoreKind::S3 if Command::new("minio").arg("--version").output().is_ok() => Medium::Folder,
            StoreKind::S3 => return Err(Skip("the S3 server, minio, is not installed").into()),
        };
        let mut store = Self { server: None, disk: Disk::create(&host, "store", medium, false)? };
        if kind == StoreKind::Directory {
            store.disk.shell(&format!("mkdir {BUCKET} && sync ."))?;
            return Ok(store);
        }
        let address = SocketAddr::new(host.address(), S3_PORT);
        let mut minio = Command::new("minio");
        minio.envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", SECRET_KEY)]);
        minio.envs(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"].map(|name| (name, "off")));
        minio.args(["server", "--quiet", "--address", &address.to_string(), "--certs-dir"]);
        minio.arg(folder.join("certs")).arg(store.disk.path());
        store.server = Some((host.start(minio, &folder.join("minio.log"))?, address));
        wait::until(TIMEOUT, || store.request(address, "PUT", "", "true").map(Probe::Ready))
            .context("creating the bucket")?;
        Ok(store)
    }

    fn request(&self, server: SocketAddr, method: &str, object: &str, body: &str) -> anyhow::Result<()> {
        self.disk.shell(&format!(
            "{body} | curl -sSf --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u {ACCESS_KEY}:{SECRET_KEY} -X {method} \
             -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --data-binary @- http://{server}/{BUCKET}/{object}"
        ))
    }

    /// Configures the nodes to use this store for tiered storage. Unless `layout` overrides the settings, also
    /// enables tiered storage and shortens its task intervals.
    pub(crate) fn attach(&self, layout: Layout) -> Layout {
        let layout = with_tiering(layout);
        let Some((_, address)) = &self.server else {
            return layout.property("remote.log.storage.url", self.disk.path().join(BUCKET).display());
        };
        layout
            .property("remote.log.storage.url", format!("s3://{BUCKET}"))
            .property("rsm.config.endpoint", format!("http://{address}"))
            .property("rsm.config.region", "us-east-1")
            .property("rsm.config.access.key.id", ACCESS_KEY)
            .property("rsm.config.secret.access.key", SECRET_KEY)
    }

    /// Starts recording the store's faults for the report.
    pub(crate) fn record(&self, recorder: &Arc<Recorder>) {
        self.disk.events.attach(recorder, Subject::Disk("remote store".into()));
    }

    /// Includes the store's fault injection rules in the cluster's check that every rule fired.
    pub(crate) fn check_rules_with(&self, cluster: &Cluster) {
        if let Some(log) = cluster.nodes.first().and_then(|node| node.metadata.rule_log.get()) {
            self.disk.rule_log.get_or_init(|| Arc::clone(log));
        }
    }

    /// Blocks or unblocks requests to the store.
    pub(crate) fn set_hung(&self, is_hung: bool) -> anyhow::Result<()> {
        match (&self.server, is_hung) {
            (Some((server, _)), _) => {
                server.signal(if is_hung { Signal::STOP } else { Signal::CONT });
                self.disk.events.set("paused", is_hung);
            }
            (None, true) => self.disk.hang()?,
            (None, false) => self.disk.repair()?,
        }
        Ok(())
    }

    /// Simulates a power loss by discarding a directory store's unsynced data. An S3 server is assumed to be
    /// durable.
    pub(crate) fn lose_power(&self) -> anyhow::Result<()> {
        if self.server.is_none() { self.disk.lose_power() } else { Ok(()) }
    }

    /// The sorted names of the objects that match a shell pattern. Directories match too, because MinIO stores
    /// each object as a directory.
    pub(crate) fn objects(&self, pattern: &str) -> anyhow::Result<Vec<String>> {
        let found =
            self.disk.output(&format!("find {BUCKET} -path '{pattern}' -prune -printf '%P\\n' | sort"))?;
        Ok(found.lines().map(str::to_owned).collect())
    }

    /// Replaces an object by 1 MiB of zeros.
    pub(crate) fn overwrite(&self, object: &str) -> anyhow::Result<()> {
        let zeros = "head -c 1048576 /dev/zero";
        match &self.server {
            Some((_, address)) => self.request(*address, "PUT", object, zeros),
            None => self.disk.shell(&format!("{zeros} >./{BUCKET}/{object}")),
        }
    }

    pub(crate) fn delete(&self, object: &str) -> anyhow::Result<()> {
        match &self.server {
            Some((_, address)) => self.request(*address, "DELETE", object, "true"),
            None => self.disk.shell(&format!("rm ./{BUCKET}/{object}")),
        }
    }
}

/// Enables tiered storage and shortens its task intervals. Properties that `layout` already sets are kept.
pub(super) fn with_tiering(mut layout: Layout) -> Layout {
    let defaults = [
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.storage.request.timeout.ms", "5000"),
        ("remote.log.manager.task.interval.ms", "200"),
    ];
    for (key, value) in defaults {
        layout.properties.entry(key.into()).or_insert(value.into());
    }
    layout
}
