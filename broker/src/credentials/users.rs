//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::controller::{ApiError, Draft};
use security::sasl::{SCRAM_ITERATIONS, ScramHash};
use wire::records::metadata::{MetadataRecord, RemoveUserScramCredentialRecord};

/// The most changes in one request, which is Kafka's limit on the records of one operation.
const CHANGES_MAX: usize = 10_000;
/// The longest user name and the longest salt.
const FIELD_BYTES_MAX: usize = 4096;

/// Handles DescribeUserScramCredentials: lists the mechanisms and iteration counts of the requested users, or of
/// all users.
pub(crate) fn describe(
    image: &MetadataImage,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let credentials = &image.access().credentials;
    let mut is_repeated = BTreeMap::new();
    for user in request.users.iter().flatten() {
        is_repeated.entry(&*user.name).and_modify(|repeated| *repeated = true).or_insert(false);
    }
    if is_repeated.is_empty() {
        is_repeated.extend(credentials.keys().map(|(name, _)| (name.as_str(), false)));
    }
    let results = is_repeated.into_iter().map(|(name, is_repeated)| {
        let own = credentials.range((name.to_owned(), i8::MIN)..=(name.to_owned(), i8::MAX));
        let infos = own.map(|(_, own)| {
            CredentialInfo::default().with_mechanism(own.mechanism).with_iterations(own.iterations)
        });
        let infos: Vec<_> = infos.collect();
        let result = DescribeUserScramCredentialsResult::default().with_user(name.to_owned().into());
        let error = match infos.is_empty() {
            _ if is_repeated => repeated_user(),
            true => ApiError::new(ResponseError::ResourceNotFound, "the user has no SCRAM credential"),
            false => return result.with_credential_infos(infos),
        };
        result.with_error_code(error.error.code()).with_error_message(error.text())
    });
    DescribeUserScramCredentialsResponse::default().with_results(results.collect())
}

/// Builds a response with `error` at the top level and for each requested user.
pub(crate) fn refuse_describe(
    request: &DescribeUserScramCredentialsRequest,
    error: ResponseError,
) -> DescribeUserScramCredentialsResponse {
    let refused = DescribeUserScramCredentialsResult::default().with_error_code(error.code());
    let results = request.users.iter().flatten().map(|user| refused.clone().with_user(user.name.clone()));
    DescribeUserScramCredentialsResponse::default()
        .with_error_code(error.code())
        .with_results(results.collect())
}

/// Handles AlterUserScramCredentials. As in Kafka, a request may make at most one change per user.
pub(crate) fn alter(
    draft: &mut Draft<'_>,
    request: &AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    if request.deletions.len() + request.upsertions.len() > CHANGES_MAX {
        let message = format!("one request can change at most {CHANGES_MAX} credentials");
        return refuse_alter(request, &ApiError::new(ResponseError::PolicyViolation, message));
    }
    let deletions =
        request.deletions.iter().map(|deletion| (&deletion.name, delete(draft.image(), deletion)));
    let upsertions = request.upsertions.iter().map(|upsertion| (&upsertion.name, upsert(upsertion)));
    let mut changes = BTreeMap::<_, Result<_, _>>::new();
    for (name, change) in deletions.chain(upsertions) {
        let repeat = |earlier: &mut Result<_, _>| *earlier = earlier.clone().and(Err(repeated_user()));
        changes.entry(name).and_modify(repeat).or_insert(change);
    }
    let results = changes
        .into_iter()
        .map(|(name, change)| result(name, change.map(|record| draft.push(record)).err().as_ref()));
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// Builds a response with `error` for each user in the request.
pub(crate) fn refuse_alter(
    request: &AlterUserScramCredentialsRequest,
    error: &ApiError,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let mut names: Vec<_> =
        deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    names.sort();
    names.dedup();
    let refused = result(&StrBytes::default(), Some(error));
    let results = names.into_iter().map(|name| refused.clone().with_user(name.clone()));
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

fn result(name: &StrBytes, error: Option<&ApiError>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(name.clone())
        .with_error_code(error.map_or(0, |error| error.error.code()))
        .with_error_message(error.and_then(ApiError::text))
}

fn delete(image: &MetadataImage, deletion: &ScramCredentialDeletion) -> Result<MetadataRecord, ApiError> {
    check_user(&deletion.name, deletion.mechanism)?;
    let key = (deletion.name.to_string(), deletion.mechanism);
    if !image.access().credentials.contains_key(&key) {
        return Err(ApiError::new(
            ResponseError::ResourceNotFound,
            "the user has no credential for this mechanism",
        ));
    }
    Ok(RemoveUserScramCredentialRecord { name: key.0, mechanism: key.1 }.into())
}

fn upsert(upsertion: &ScramCredentialUpsertion) -> Result<MetadataRecord, ApiError> {
    let ScramCredentialUpsertion { name, mechanism, iterations, salt, salted_password, .. } = upsertion;
    let hash = check_user(name, *mechanism)?;
    if !SCRAM_ITERATIONS.contains(iterations) {
        return Err(unacceptable(format!(
            "iterations must be from {} to {}",
            SCRAM_ITERATIONS.start(),
            SCRAM_ITERATIONS.end()
        )));
    }
    if name.len().max(salt.len()) > FIELD_BYTES_MAX {
        return Err(unacceptable(format!(
            "the user name and the salt can have at most {FIELD_BYTES_MAX} bytes"
        )));
    }
    if salted_password.is_empty() {
        return Err(unacceptable("the salted password must not be empty"));
    }
    Ok(hash.credential(name, salted_password, salt, *iterations).into())
}

fn check_user(name: &str, mechanism: i8) -> Result<ScramHash, ApiError> {
    if name.is_empty() {
        return Err(unacceptable("the user name must not be empty"));
    }
    ScramHash::from_code(mechanism)
        .ok_or_else(|| ApiError::new(ResponseError::UnsupportedSaslMechanism, "unknown SCRAM mechanism"))
}

fn unacceptable(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::UnacceptableCredential, message)
}

fn repeated_user() -> ApiError {
    ApiError::new(ResponseError::DuplicateResource, "the request names this user more than once")
}
