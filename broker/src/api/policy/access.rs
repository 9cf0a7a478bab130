//! The permissions of one request's sender, and the audit log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use metadata::MetadataImage;
use security::acl::{Decision, Operation, Requester, Resource, ResourceType};
use uuid::Uuid;
use wire::ids::{TopicId, TopicName};

use super::authorization::Enforcer;
use crate::network::{RequestContext, Screening};

/// The maximum number of audit log lines per request.
const AUDITED_MAX: u32 = 100;
/// The maximum length of a resource name in the audit log.
const NAME_CHARS_MAX: usize = 300;

/// The permissions of one request's sender. Without an authorizer it allows everything.
#[derive(Clone)]
pub(crate) struct Access(Option<Arc<Subject>>);

struct Subject {
    enforcer: Arc<Enforcer>,
    image: Arc<MetadataImage>,
    is_decidable: bool,
    context: RequestContext,
    denials: AtomicU32,
}

impl Access {
    pub(super) const UNRESTRICTED: Self = Self(None);

    pub(super) fn new(
        enforcer: Arc<Enforcer>,
        image: Arc<MetadataImage>,
        is_loaded: bool,
        context: &RequestContext,
    ) -> Self {
        let is_decidable = is_loaded || enforcer.index.read().authorizer.is_super_user(&context.principal);
        let context = context.clone();
        let denials = AtomicU32::new(0);
        Self(Some(Arc::new(Subject { enforcer, image, is_decidable, context, denials })))
    }

    /// Whether the request can be authorized yet. While the ACLs are loading, this is true only for super users, and
    /// all other senders are denied.
    pub(super) fn is_decidable(&self) -> bool {
        self.0.as_ref().is_none_or(|subject| subject.is_decidable)
    }

    /// Returns the request's API version, or 0 if no authorizer is configured. Use it only in authorization checks,
    /// which do not run without an authorizer.
    pub(crate) fn version(&self) -> i16 {
        self.0.as_ref().map_or(0, |subject| subject.context.api_version)
    }

    /// The metadata image that the request is authorized against. `None` without an authorizer.
    pub(crate) fn image(&self) -> Option<&MetadataImage> {
        self.0.as_ref().map(|subject| &*subject.image)
    }

    /// Returns whether the sender may perform `operation` on `resource`. A denial is written to the audit log.
    pub(crate) fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(subject) = &self.0 else { return true };
        let decision = subject.decide(operation, resource);
        subject.audit(operation, resource, decision);
        decision.is_allowed()
    }

    /// Authorizes without logging a denial. Used to filter listings, and when another permission may still allow
    /// the request.
    pub(crate) fn allows_quietly(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0.as_ref().is_none_or(|subject| subject.decide(operation, resource).is_allowed())
    }

    /// Whether the operation is allowed on at least one topic name, even if no topic with that name exists.
    pub(crate) fn allows_on_some_topic(&self, operation: Operation) -> bool {
        self.0.as_ref().is_none_or(|subject| {
            let authorizer = &subject.enforcer.index.read().authorizer;
            subject.is_decidable
                && authorizer.authorize_by_type(subject.requester(), operation, ResourceType::Topic)
        })
    }

    /// Whether the sender may create the topic, which requires Create permission on the cluster or on the topic.
    pub(crate) fn may_create(&self, topic: &str) -> bool {
        self.allows_quietly(Operation::Create, Resource::CLUSTER)
            || self.allows(Operation::Create, Resource::topic(topic))
    }

    /// Like [`allows`](Self::allows), but returns a denial as the authorization error for the resource's type.
    pub(crate) fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ResponseError> {
        self.allows(operation, resource).then_some(()).ok_or(match resource.kind {
            ResourceType::Topic => ResponseError::TopicAuthorizationFailed,
            ResourceType::Group => ResponseError::GroupAuthorizationFailed,
            ResourceType::Cluster => ResponseError::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => ResponseError::TransactionalIdAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => {
                ResponseError::DelegationTokenAuthorizationFailed
            }
        })
    }

    /// Authorizes an operation on a topic id. An unknown id is rejected, because the handler could otherwise find
    /// the topic in newer metadata and access it without authorization.
    pub(crate) fn check_topic_id(&self, operation: Operation, id: TopicId) -> Result<(), ResponseError> {
        let Some(image) = self.image() else { return Ok(()) };
        let name: &TopicName = &image.topic_by_id(id).ok_or(ResponseError::UnknownTopicId)?.name;
        self.check(operation, Resource::topic(name.as_str()))
    }

    /// Checks a topic that is given by its id, or by its name if the id is nil.
    pub(crate) fn check_topic(
        &self,
        operation: Operation,
        name: &str,
        id: Uuid,
    ) -> Result<(), ResponseError> {
        if id.is_nil() {
            self.check(operation, Resource::topic(name))
        } else {
            self.check_topic_id(operation, TopicId(id))
        }
    }

    /// Authorizes a request that needs a single permission. `refusal` builds the error response if it is denied.
    pub(crate) fn require<T>(
        &self,
        operation: Operation,
        resource: Resource<'_>,
        refusal: impl FnOnce(ResponseError) -> T,
    ) -> Screening<T> {
        self.check(operation, resource)
            .map_or_else(|error| Screening::Refuse(refusal(error).into()), |()| Screening::Allow)
    }

    /// The authorized operations on a resource, with one bit for each.
    pub(crate) fn operations(&self, resource: Resource<'_>) -> i32 {
        let allowed = resource.kind.operations().iter().filter(|it| self.allows_quietly(**it, resource));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    /// Returns the bit set of authorized operations on the cluster, or 0 if the sender lacks Describe permission.
    pub(crate) fn cluster_operations(&self) -> i32 {
        if self.allows(Operation::Describe, Resource::CLUSTER) {
            self.operations(Resource::CLUSTER)
        } else {
            0
        }
    }
}

impl Subject {
    fn requester(&self) -> Requester<'_> {
        Requester { principal: &self.context.principal, host: self.context.peer.ip().to_canonical() }
    }

    fn decide(&self, operation: Operation, resource: Resource<'_>) -> Decision {
        if !self.is_decidable {
            return Decision::NotAllowed;
        }
        self.enforcer.index.read().authorizer.authorize(self.requester(), operation, resource)
    }

    fn audit(&self, operation: Operation, resource: Resource<'_>, decision: Decision) {
        let key = self.context.api_key;
        macro_rules! log {
            ($level:ident, $message:literal) => {
                tracing::$level!(
                    target: "security::audit",
                    parent: None,
                    principal = self.context.principal.to_string(),
                    host = %self.requester().host,
                    ?operation,
                    resource_type = ?resource.kind,
                    resource = resource.name.chars().take(NAME_CHARS_MAX).collect::<String>(),
                    api = ApiKey::try_from(key).map_or_else(|()| key.to_string(), |api| format!("{api:?}")),
                    reason = ?decision,
                    $message
                )
            };
        }
        if decision.is_allowed() {
            log!(debug, "authorization allowed");
        } else if self.denials.fetch_add(1, Ordering::Relaxed) < AUDITED_MAX {
            log!(info, "authorization denied");
        }
    }
}
