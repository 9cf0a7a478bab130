//! Creates, renews and expires delegation tokens on the controller (KIP-48, KIP-373).

use kafka_protocol::ResponseError;
use metadata::controller::Draft;
use security::Principal;
use security::sasl::TokenSettings;
use wire::ids::{random_uuid, uuid_to_string};
use wire::records::metadata::{DelegationTokenRecord, RemoveDelegationTokenRecord};

/// The maximum combined length of a token's owner and renewer names. It is limited because any authenticated user
/// may create tokens.
const PRINCIPALS_BYTES_MAX: usize = 16 << 10;
/// The maximum number of expired tokens removed in one batch of metadata records.
const SWEEP_MAX: usize = 1000;

/// The context of a request to create, renew or expire a delegation token.
#[derive(Debug)]
pub(crate) struct TokenOperation {
    pub(crate) settings: TokenSettings,
    pub(crate) requester: Principal,
    pub(crate) now_ms: i64,
}

impl TokenOperation {
    /// Creates a token. A `lifetime_ms` of 0 or less means the maximum lifetime.
    pub(crate) fn create(
        &self,
        draft: &mut Draft<'_>,
        owner: &Principal,
        renewers: &[Principal],
        lifetime_ms: i64,
    ) -> Result<DelegationTokenRecord, ResponseError> {
        // Principals are stored as `type:name`, so the type must not contain a colon.
        if owner.kind.contains(':') || renewers.iter().any(|renewer| &*renewer.kind != "User") {
            return Err(ResponseError::InvalidPrincipalType);
        }
        let owner = owner.to_string();
        let renewers = Vec::from_iter(renewers.iter().map(Principal::to_string));
        if owner.len() + renewers.iter().map(String::len).sum::<usize>() > PRINCIPALS_BYTES_MAX {
            return Err(ResponseError::InvalidRequest);
        }
        let max_timestamp = self.after(lifetime_ms, self.settings.max_lifetime_ms);
        let token = DelegationTokenRecord {
            owner,
            requester: self.requester.to_string(),
            renewers,
            issue_timestamp: self.now_ms,
            max_timestamp,
            expiration_timestamp: self.after(-1, self.settings.expiry_time_ms).min(max_timestamp),
            token_id: uuid_to_string(random_uuid()),
        };
        draft.push(token.clone());
        Ok(token)
    }

    /// Renews a token and returns its new expiry time. A `period_ms` of 0 or less means the maximum renewal
    /// period.
    pub(crate) fn renew(
        &self,
        draft: &mut Draft<'_>,
        id: &str,
        period_ms: i64,
    ) -> Result<i64, ResponseError> {
        let token = find(draft, id)?;
        self.check_live(&token)?;
        self.check_renewer(&token)?;
        Ok(set_expiry(draft, token, self.after(period_ms, self.settings.expiry_time_ms)))
    }

    /// Changes a token's expiry time and returns it. A negative `period_ms` removes the token at once.
    pub(crate) fn expire(
        &self,
        draft: &mut Draft<'_>,
        id: &str,
        period_ms: i64,
    ) -> Result<i64, ResponseError> {
        let token = find(draft, id)?;
        self.check_renewer(&token)?;
        if period_ms < 0 {
            draft.push(RemoveDelegationTokenRecord { token_id: token.token_id });
            return Ok(self.now_ms);
        }
        self.check_live(&token)?;
        Ok(set_expiry(draft, token, self.now_ms.saturating_add(period_ms)))
    }

    fn after(&self, wanted_ms: i64, longest_ms: i64) -> i64 {
        self.now_ms.saturating_add(if wanted_ms > 0 { wanted_ms.min(longest_ms) } else { longest_ms })
    }

    fn check_live(&self, token: &DelegationTokenRecord) -> Result<(), ResponseError> {
        if has_expired(token, self.now_ms) { Err(ResponseError::DelegationTokenExpired) } else { Ok(()) }
    }

    /// Checks that the sender is the token's owner or one of its renewers. Having created the token on the owner's
    /// behalf is not enough.
    fn check_renewer(&self, token: &DelegationTokenRecord) -> Result<(), ResponseError> {
        let requester = self.requester.to_string();
        let is_renewer = token.owner == requester || token.renewers.contains(&requester);
        if is_renewer { Ok(()) } else { Err(ResponseError::DelegationTokenOwnerMismatch) }
    }
}

/// Removes expired tokens, and returns whether there may be more.
pub(crate) fn sweep(draft: &mut Draft<'_>, now_ms: i64) -> bool {
    let expired = draft.image().access().tokens.values().filter(|token| has_expired(token, now_ms));
    let ids: Vec<_> = expired.take(SWEEP_MAX).map(|token| token.token_id.clone()).collect();
    let is_full = ids.len() == SWEEP_MAX;
    ids.into_iter().for_each(|token_id| draft.push(RemoveDelegationTokenRecord { token_id }));
    is_full
}

fn find(draft: &Draft<'_>, id: &str) -> Result<DelegationTokenRecord, ResponseError> {
    let token = draft.image().access().tokens.get(id).ok_or(ResponseError::DelegationTokenNotFound)?;
    Ok(DelegationTokenRecord::clone(token))
}

fn has_expired(token: &DelegationTokenRecord, now_ms: i64) -> bool {
    token.expiration_timestamp.min(token.max_timestamp) < now_ms
}

fn set_expiry(draft: &mut Draft<'_>, token: DelegationTokenRecord, wanted_ms: i64) -> i64 {
    let expiration_timestamp = wanted_ms.min(token.max_timestamp);
    draft.push(DelegationTokenRecord { expiration_timestamp, ..token });
    expiration_timestamp
}
