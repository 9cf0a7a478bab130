//! AlterClientQuotas.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, alter_client_quotas_response,
};
use kafka_protocol::protocol::StrBytes;
use wire::records::metadata::{ClientQuotaRecord, QuotaEntity};

use super::draft::{ApiError, Draft};
use super::duplicates::{distinct, duplicates};
use crate::image::QuotaTarget;
use crate::quota::{CLIENT_ID, IP, Quota, USER};

/// Sets and removes quotas. Each entity is changed atomically.
pub fn alter_client_quotas(
    draft: &mut Draft<'_>,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let entries = distinct(request.entries, target).into_iter().map(|(entry, is_repeated)| {
        let target = target(&entry);
        let altered = if is_repeated {
            Err(invalid("the request names this entity more than once".to_owned()))
        } else {
            draft.validate_only(request.validate_only, |draft| {
                draft.attempt(|draft| alter(draft, &target, &entry.ops))
            })
        };
        altered.map_or_else(
            |error| result(&target, error.error.code(), error.text()),
            |()| result(&target, 0, None),
        )
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

/// Builds a response that rejects every quota entity in the request with `error`.
#[must_use]
pub fn refuse_quotas(request: &AlterClientQuotasRequest, error: ResponseError) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().map(|entry| result(&target(entry), error.code(), None));
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

fn result(
    target: &QuotaTarget,
    code: i16,
    message: Option<StrBytes>,
) -> alter_client_quotas_response::EntryData {
    let entity = target.iter().cloned().map(|(kind, name)| {
        alter_client_quotas_response::EntityData::default()
            .with_entity_type(StrBytes::from_string(kind))
            .with_entity_name(name.map(StrBytes::from_string))
    });
    alter_client_quotas_response::EntryData::default()
        .with_entity(entity.collect())
        .with_error_code(code)
        .with_error_message(message)
}

/// The quota entity's (type, name) pairs, sorted by type. If a type is repeated, its last name wins.
fn target(entry: &EntryData) -> QuotaTarget {
    let parts = entry
        .entity
        .iter()
        .map(|part| (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string)));
    parts.collect::<BTreeMap<_, _>>().into_iter().collect()
}

fn alter(draft: &mut Draft<'_>, target: &QuotaTarget, operations: &[OpData]) -> Result<(), ApiError> {
    let is_address = check_entity(target)?;
    if let Some(key) = duplicates(operations.iter().map(|operation| &operation.key)).into_iter().min() {
        return Err(invalid(format!("the request names the quota {key} more than once")));
    }
    for operation in operations {
        let value = (!operation.remove).then_some(operation.value);
        value.map_or(Ok(()), |value| check_value(&operation.key, value, is_address))?;
        let key = operation.key.to_string();
        if draft.image().access().quotas.get(&(target.clone(), key.clone())).copied() != value {
            let entity = target
                .iter()
                .cloned()
                .map(|(entity_type, entity_name)| QuotaEntity { entity_type, entity_name });
            draft.push(ClientQuotaRecord {
                entity: entity.collect(),
                key,
                value: value.unwrap_or_default(),
                remove: operation.remove,
            });
        }
    }
    Ok(())
}

/// Validates a quota entity, and returns whether it is an IP address.
fn check_entity(target: &QuotaTarget) -> Result<bool, ApiError> {
    if let Some((kind, _)) = target.iter().find(|(_, name)| name.as_deref() == Some("")) {
        return Err(invalid(format!("the {kind} is empty")));
    }
    let parts: Vec<_> = target.iter().map(|(kind, name)| (kind.as_str(), name.as_deref())).collect();
    match parts.as_slice() {
        [(USER | CLIENT_ID, _)] | [(CLIENT_ID, _), (USER, _)] => Ok(false),
        [(IP, Some(name))] if name.parse::<IpAddr>().is_err() => {
            Err(invalid(format!("`{name}` is not an IP address")))
        }
        [(IP, _)] => Ok(true),
        _ => Err(invalid(format!("an entity is a {USER}, a {CLIENT_ID}, both, or an {IP}"))),
    }
}

fn check_value(key: &str, value: f64, is_address: bool) -> Result<(), ApiError> {
    let quota = Quota::from_key(key).filter(|quota| (*quota == Quota::Connections) == is_address);
    let (is_whole, max) =
        match quota.ok_or_else(|| invalid(format!("there is no quota {key} for this entity")))? {
            Quota::Produce | Quota::Fetch => (true, i64::MAX as f64),
            Quota::Connections => (true, i32::MAX.into()),
            Quota::RequestTime | Quota::Mutations => (false, f64::MAX),
        };
    if value > 0.0 && value <= max && (!is_whole || value.fract() == 0.0) {
        return Ok(());
    }
    let kind = if is_whole { "whole number" } else { "number" };
    Err(invalid(format!("{key}={value} is not valid: a positive {kind} up to {max:e} is expected")))
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}
