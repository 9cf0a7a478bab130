//! DeleteGroups: version 3 adds an error message for each group.

use kafka_protocol::protocol::StrBytes;

use super::{message, request};
use crate::records::schema::schema;

schema! {
    /// Deletes empty groups and their offsets.
    pub struct DeleteGroupsRequest(versions 0..=3, flexible 2..) {
        /// The group ids.
        groups_names: Vec<StrBytes> [0..],
    }

    /// The response to a [`DeleteGroupsRequest`].
    pub struct DeleteGroupsResponse(versions 0..=3, flexible 2..) {
        /// The quota throttle time.
        throttle_time_ms: i32 [0..],
        /// The results by group.
        results: Vec<DeletableGroupResult> [0..],
    }

    /// The result of one group.
    pub struct DeletableGroupResult {
        /// The group id.
        group_id: StrBytes [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The error message, if any.
        error_message: Option<StrBytes> [3..],
    }
}

request!(DeleteGroupsRequest, api 42 => DeleteGroupsResponse);
message!(DeleteGroupsResponse, header 0);
