//! The memory that a request is charged for its array elements, before it is decoded.

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, DescribeConfigsRequest, EnvelopeRequest};
use wire::request::{RequestHeader, count_elements, decode};

/// Upper bounds of the number of configs that a broker has, and that any other resource has.
const BROKER_CONFIGS_MAX: usize = 450;
const OTHER_CONFIGS_MAX: usize = 50;
/// The memory of a config in a response, without its synonyms and documentation.
const CONFIG_BYTES: usize = 320;

/// The most memory that an array element of this API takes: decoded, while it is handled, and in the response.
fn element_bytes(api_key: i16) -> usize {
    use ApiKey::*;
    match ApiKey::try_from(api_key) {
        // Each element may wait for a coordinator or for followers, all at the same time.
        Ok(
            DeleteRecords
            | DeleteGroups
            | AddPartitionsToTxn
            | WriteTxnMarkers
            | InitializeShareGroupState
            | ReadShareGroupState
            | WriteShareGroupState
            | DeleteShareGroupState
            | ReadShareGroupStateSummary,
        ) => 4 << 10,
        // Each element is read, or written to a log.
        Ok(
            Produce
            | Fetch
            | OffsetCommit
            | TxnOffsetCommit
            | DeleteTopics
            | CreatePartitions
            | CreateAcls
            | DeleteAcls
            | AlterConfigs
            | IncrementalAlterConfigs
            | AlterClientQuotas
            | AlterUserScramCredentials,
        ) => 1536,
        Ok(_) => 512,
        // The APIs of streams groups are among these.
        Err(()) => 1024,
    }
}

/// The charge for the elements of a request, and for a response that is much larger than they are. `rest` follows its
/// header. A charge above `bytes_max` may be too low.
#[doc(hidden)]
#[must_use]
pub fn element_charge(header: &RequestHeader, rest: &Bytes, bytes_max: usize) -> usize {
    let bytes = count_elements(header, rest) * element_bytes(header.api_key);
    if bytes > bytes_max {
        // It is too large to be decoded.
        return bytes;
    }
    let version = header.api_version;
    let other_bytes = match ApiKey::try_from(header.api_key) {
        Ok(ApiKey::Envelope) => of_forwarded(rest, version, bytes_max),
        Ok(ApiKey::DescribeConfigs) => of_configs(rest, version),
        Ok(ApiKey::CreateTopics) => of_new_topics(rest, version),
        _ => None,
    };
    bytes + other_bytes.unwrap_or(0)
}

/// The charge for the configs that CreateTopics returns; `None` if the request is malformed.
fn of_new_topics(request: &Bytes, version: i16) -> Option<usize> {
    let request = decode::<CreateTopicsRequest>(request.clone(), version).ok()?;
    Some(request.topics.len() * OTHER_CONFIGS_MAX * CONFIG_BYTES)
}

/// The charge for the configs that DescribeConfigs returns; `None` if the request is malformed.
fn of_configs(request: &Bytes, version: i16) -> Option<usize> {
    const BROKER: i8 = 4;
    let request = decode::<DescribeConfigsRequest>(request.clone(), version).ok()?;
    let counts = request.resources.iter().map(|resource| {
        let all = if resource.resource_type == BROKER { BROKER_CONFIGS_MAX } else { OTHER_CONFIGS_MAX };
        let named = resource.configuration_keys.as_ref().map_or(0, Vec::len);
        if named == 0 { all } else { named.min(all) }
    });
    let config_bytes = if request.include_synonyms || request.include_documentation {
        2 * CONFIG_BYTES
    } else {
        CONFIG_BYTES
    };
    Some(counts.sum::<usize>() * config_bytes)
}

/// The charge for the request inside an Envelope; `None` if that will not be decoded.
fn of_forwarded(envelope: &Bytes, version: i16, bytes_max: usize) -> Option<usize> {
    let mut request = decode::<EnvelopeRequest>(envelope.clone(), version).ok()?.request_data;
    let header = RequestHeader::take(&mut request).ok()?;
    if header.api_key == ApiKey::Envelope as i16 {
        return None;
    }
    Some(element_charge(&header, &request, bytes_max))
}
