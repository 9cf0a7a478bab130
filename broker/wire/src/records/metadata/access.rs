//! ACL, credential, delegation token and quota records.

use bytes::Bytes;
use uuid::Uuid;

use crate::records::schema::schema;

schema! {
    /// Adds an ACL. The codes are the same as in the ACL requests.
    pub struct AccessControlEntryRecord(versions 0..=0, flexible 0..) {
        /// The ACL's id.
        id: Uuid [0..],
        /// The resource type.
        resource_type: i8 [0..],
        /// The resource name.
        resource_name: String [0..],
        /// Whether the name is exact or a prefix.
        pattern_type: i8 [0..],
        /// The principal, as `User:name`.
        principal: String [0..],
        /// The client host; `*` for any.
        host: String [0..],
        /// The operation code.
        operation: i8 [0..],
        /// Allowed or denied.
        permission_type: i8 [0..],
    }

    /// Removes an ACL.
    pub struct RemoveAccessControlEntryRecord(versions 0..=0, flexible 0..) {
        /// The ACL's id.
        id: Uuid [0..],
    }

    /// A user's password, salted and hashed (KIP-900).
    pub struct UserScramCredentialRecord(versions 0..=0, flexible 0..) {
        /// The user name.
        name: String [0..],
        /// 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
        mechanism: i8 [0..],
        /// The salt.
        salt: Bytes [0..],
        /// SCRAM's `StoredKey`, which verifies the client's proof (RFC 5802).
        stored_key: Bytes [0..],
        /// SCRAM's `ServerKey`, which authenticates the broker to the client.
        server_key: Bytes [0..],
        /// The hash iteration count.
        iterations: i32 [0..],
    }

    /// A user's password has been removed.
    pub struct RemoveUserScramCredentialRecord(versions 0..=0, flexible 0..) {
        /// The user name.
        name: String [0..],
        /// The SCRAM mechanism.
        mechanism: i8 [0..],
    }

    /// A delegation token has been issued or renewed (KIP-48). Its times are in milliseconds since 1970.
    pub struct DelegationTokenRecord(versions 0..=0, flexible 0..) {
        /// The token's owner.
        owner: String [0..],
        /// The principal that requested the token.
        requester: String [0..],
        /// The principals that may renew the token.
        renewers: Vec<String> [0..],
        /// The issue time.
        issue_timestamp: i64 [0..],
        /// The time beyond which the token cannot be renewed.
        max_timestamp: i64 [0..],
        /// The token's expiry time, unless it is renewed.
        expiration_timestamp: i64 [0..],
        /// The token id.
        token_id: String [0..],
    }

    /// A delegation token has been revoked, or has expired.
    pub struct RemoveDelegationTokenRecord(versions 0..=0, flexible 0..) {
        /// The token id.
        token_id: String [0..],
    }

    /// A client quota has been set or removed (KIP-546).
    pub struct ClientQuotaRecord(versions 0..=0, flexible 0..) {
        /// The quota entity: a user, a client id, an IP address, or a combination.
        entity: Vec<QuotaEntity> [0..],
        /// The quota's name.
        key: String [0..],
        /// The limit.
        value: f64 [0..],
        /// Whether the quota is removed instead of set.
        remove: bool [0..],
    }

    /// One component of a quota entity.
    pub struct QuotaEntity {
        /// `user`, `client-id` or `ip`.
        entity_type: String [0..],
        /// The entity name, or null for the default.
        entity_name: Option<String> [0..],
    }
}
