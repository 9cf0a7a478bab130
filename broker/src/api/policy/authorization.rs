//! A node's authorizer, which is kept in sync with the ACLs in the metadata image.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kafka_protocol::messages::ApiKey;
use metadata::MetadataImage;
use metadata::image::AccessImage;
use parking_lot::{Mutex, RwLock};
use security::acl::Authorizer;
use tokio::sync::watch;

use super::Access;
use crate::config::BrokerConfig;
use crate::lifecycle::Metadata;
use crate::network::{Answer, RequestContext, Screening};

/// The authorizer of a broker or controller, if one is configured.
#[derive(Clone)]
pub(crate) struct Authorization(Option<Arc<Enforcer>>);

pub(super) struct Enforcer {
    /// Returns the newest image.
    image: Box<dyn Fn() -> Arc<MetadataImage> + Send + Sync>,
    /// Tells whether the image has all ACLs that existed when the node started.
    has_caught_up: Box<dyn Fn() -> bool + Send + Sync>,
    is_loaded: AtomicBool,
    /// Serializes updates of the ACL index, so that a slow thread cannot overwrite newer ACLs with older ones.
    refreshing: Mutex<()>,
    /// The ACLs, indexed for lookup. No other lock is taken while this lock is held.
    pub(super) index: RwLock<Index>,
}

pub(super) struct Index {
    pub(super) authorizer: Authorizer,
    /// The ACLs that are in `authorizer`.
    indexed: AccessImage,
}

impl Authorization {
    pub(crate) fn new(
        config: &BrokerConfig,
        image: impl Fn() -> Arc<MetadataImage> + Send + Sync + 'static,
        has_caught_up: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        let config = &config.acls;
        Self(config.is_enabled().then(|| {
            let authorizer =
                Authorizer::new(config.super_principals(), config.allow_everyone_if_no_acl_found);
            Arc::new(Enforcer {
                image: Box::new(image),
                has_caught_up: Box::new(has_caught_up),
                is_loaded: AtomicBool::new(false),
                refreshing: Mutex::default(),
                index: RwLock::new(Index { authorizer, indexed: AccessImage::default() }),
            })
        }))
    }

    pub(crate) fn of_broker(config: &BrokerConfig, metadata: watch::Receiver<Metadata>) -> Self {
        let progress = metadata.clone();
        let has_caught_up = move || progress.borrow().is_caught_up();
        Self::new(config, move || Arc::clone(&metadata.borrow().image), has_caught_up)
    }

    /// Whether an authorizer is configured.
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the ACLs have been loaded, or no authorizer is configured. Until then, only super users are served.
    pub(crate) fn is_loaded(&self) -> bool {
        self.0.as_deref().is_none_or(Enforcer::is_loaded)
    }

    /// The permissions of a request's sender.
    pub(crate) fn access(&self, context: &RequestContext) -> Access {
        let Some(enforcer) = &self.0 else { return Access::UNRESTRICTED };
        // Read `is_loaded` before refreshing the index. In the other order, a stale index could be treated as
        // fully loaded.
        let is_loaded = enforcer.is_loaded();
        Access::new(Arc::clone(enforcer), enforcer.refresh(), is_loaded, context)
    }

    /// Runs `policy`, the request's authorization check, if an authorizer is configured.
    pub(crate) fn screen<T>(
        &self,
        context: &RequestContext,
        policy: impl FnOnce(&Access) -> Screening<T>,
    ) -> Screening<T> {
        if !self.is_enabled() || context.api_key == ApiKey::ApiVersions as i16 {
            return Screening::Allow;
        }
        let access = self.access(context);
        if access.is_decidable() {
            return policy(&access);
        }
        // The ACLs are still loading and the sender is not a super user, so the request cannot be authorized yet.
        // Disconnect instead of denying it: most clients treat an authorization error as fatal, but retry after a
        // disconnect.
        Screening::Refuse(Answer::Disconnect(format!(
            "the ACLs are not loaded yet, and {:?} is not in super.users, as every controller must be",
            context.principal.to_string()
        )))
    }
}

impl Enforcer {
    fn is_loaded(&self) -> bool {
        if !self.is_loaded.load(Ordering::Acquire) && (self.has_caught_up)() {
            self.is_loaded.store(true, Ordering::Release);
        }
        self.is_loaded.load(Ordering::Acquire)
    }

    /// Updates the ACL index with any changes in the latest metadata image, and returns that image. Every request
    /// calls this, so it is never authorized against older ACLs than its image has.
    fn refresh(&self) -> Arc<MetadataImage> {
        let image = (self.image)();
        if image.access().shares_rules_with(&self.index.read().indexed) {
            return image;
        }
        let _refreshing = self.refreshing.lock();
        let image = (self.image)();
        let Index { authorizer, indexed } = &mut *self.index.write();
        for (removed, added) in image.access().changed_rules(indexed) {
            removed.into_iter().for_each(|acl| authorizer.remove(acl));
            added.into_iter().for_each(|acl| authorizer.insert(acl));
        }
        indexed.rules = image.access().rules.clone();
        image
    }
}

impl fmt::Debug for Authorization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authorization").field("is_enabled", &self.is_enabled()).finish_non_exhaustive()
    }
}
