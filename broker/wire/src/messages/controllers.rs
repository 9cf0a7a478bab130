//! AddRaftVoter version 1 and UnregisterController.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::{message, request};
use crate::ids::BrokerId;
use crate::records::schema::schema;

schema! {
    /// Adds a controller to the quorum.
    pub struct AddRaftVoterRequest(versions 0..=1, flexible 0..) {
        /// The cluster that the client expects.
        cluster_id: Option<StrBytes> [0..] = Some(StrBytes::default()),
        /// The time to wait for the change.
        timeout_ms: i32 [0..],
        /// The new voter.
        voter_id: i32 [0..],
        /// The id of the new voter's metadata directory.
        voter_directory_id: Uuid [0..],
        /// The new voter's endpoints.
        listeners: Vec<VoterListener> [0..],
        /// Whether the response waits until the voter change is committed.
        ack_when_committed: bool [1..] = true,
    }

    /// One endpoint of a voter.
    pub struct VoterListener {
        /// The listener's name.
        name: StrBytes [0..],
        /// The host.
        host: StrBytes [0..],
        /// The port.
        port: u16 [0..],
    }

    /// The response to an [`AddRaftVoterRequest`].
    pub struct AddRaftVoterResponse(versions 0..=1, flexible 0..) {
        /// The throttle time.
        throttle_time_ms: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The reason as text.
        error_message: Option<StrBytes> [0..] = Some(StrBytes::default()),
    }

    /// Removes the registration of a controller that has left the cluster.
    pub struct UnregisterControllerRequest(versions 0..=0, flexible 0..) {
        /// The controller.
        controller_id: BrokerId [0..],
    }

    /// The response to an [`UnregisterControllerRequest`].
    pub struct UnregisterControllerResponse(versions 0..=0, flexible 0..) {
        /// The throttle time.
        throttle_time_ms: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The reason as text.
        error_message: Option<StrBytes> [0..] = Some(StrBytes::default()),
    }
}

request!(AddRaftVoterRequest, api 80 => AddRaftVoterResponse);
message!(AddRaftVoterResponse, header 0);
request!(UnregisterControllerRequest, api 94 => UnregisterControllerResponse);
message!(UnregisterControllerResponse, header 0);
