//! Deprecated aliases for public items that were renamed or moved after a release.
//!
//! Each submodule here is re-exported by the crate's module of the same name, so that old paths still compile.
//! Modules and enums are aliased with `pub use`, even though rustc gives no deprecation warning for re-exports.

pub(crate) mod root {
    #[deprecated(note = "moved to `api::controller`")]
    pub use crate::api::controller;
    #[deprecated(note = "renamed to `network`")]
    pub use crate::network as server;

    /// The former location of [`crate::api::broker::Broker`].
    #[deprecated(note = "moved to `api::broker`")]
    pub mod broker {
        pub use crate::api::broker::Broker;
    }

    /// The former location of [`crate::api::broker::topic_creation`] and
    /// [`crate::coordinators::internal_topics`].
    #[deprecated(note = "moved to `api::broker::topic_creation` and `coordinators::internal_topics`")]
    pub mod topic_creation {
        pub use crate::api::broker::topic_creation::create_missing;
        pub use crate::coordinators::internal_topics::{
            OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC,
        };
    }
}

pub(crate) mod api {
    #[deprecated(note = "moved to `api::broker`")]
    pub use crate::api::broker::log_dirs;

    /// The former location of [`crate::replica::FollowerSessions`].
    #[deprecated(note = "moved to `replica`")]
    pub type FollowerSessions = crate::replica::FollowerSessions;

    /// The former location of [`crate::replica::Sessions`].
    #[deprecated(note = "moved to `replica`")]
    pub type Sessions = crate::replica::Sessions;
}

pub(crate) mod coordinators {
    use crate::coordinators::{VerificationGuard, VerificationRequest, VerificationResults};

    /// The former name of [`VerificationRequest`].
    #[deprecated(note = "renamed to `VerificationRequest`")]
    pub type Applicant = VerificationRequest;

    /// The former name of [`VerificationGuard`].
    #[deprecated(note = "renamed to `VerificationGuard`")]
    pub type Pass = VerificationGuard;

    /// The former name of [`VerificationResults`].
    #[deprecated(note = "renamed to `VerificationResults`")]
    pub type Admissions = VerificationResults;
}

pub(crate) mod lifecycle {
    use tokio::sync::watch;

    use crate::lifecycle::{BrokerStatus, Lifecycle};

    /// The former name of [`BrokerStatus`].
    #[deprecated(note = "renamed to `BrokerStatus`")]
    pub type Standing = BrokerStatus;

    impl Lifecycle {
        /// The former name of [`broker_status`](Self::broker_status).
        #[deprecated(note = "renamed to `broker_status`")]
        #[must_use]
        pub fn standing(&self) -> watch::Receiver<BrokerStatus> {
            self.broker_status()
        }
    }
}

pub(crate) mod node {
    // Re-export the enum under its old name, because variants cannot be imported through a type alias.
    #[deprecated(note = "renamed to `InitialVotersError`")]
    pub use crate::node::InitialVotersError as FoundersError;
    use crate::node::Node;

    impl Node {
        /// The former name of [`until_safe_to_stop`](Self::until_safe_to_stop).
        #[deprecated(note = "renamed to `until_safe_to_stop`")]
        pub async fn until_dispensable(&self) {
            self.until_safe_to_stop().await
        }
    }
}
