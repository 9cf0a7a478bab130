//! DescribeClientQuotas: the quotas whose entities match a filter (KIP-546).

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{ApiError, duplicates};
use metadata::image::QuotaTarget;
use metadata::quota::{CLIENT_ID, IP, USER};

use crate::api::broker::Broker;
use crate::network::RequestContext;

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    if let Err(refusal) = check(&request.components) {
        return DescribeClientQuotasResponse::default()
            .with_error_code(refusal.error.code())
            .with_error_message(refusal.text())
            .with_entries(None);
    }
    let image = broker.image();
    let text = |text: &String| StrBytes::from_string(text.clone());
    let mut values: BTreeMap<&QuotaTarget, Vec<ValueData>> = BTreeMap::new();
    for ((target, key), value) in
        image.access().quotas.iter().filter(|((target, _), _)| matches(&request, target))
    {
        values.entry(target).or_default().push(ValueData::default().with_key(text(key)).with_value(*value));
    }
    let entries = values.into_iter().map(|(target, values)| {
        let entity = target.iter().map(|(kind, name)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_ref().map(text))
        });
        EntryData::default().with_entity(entity.collect()).with_values(values)
    });
    DescribeClientQuotasResponse::default().with_entries(Some(entries.collect()))
}

fn matches(request: &DescribeClientQuotasRequest, target: &QuotaTarget) -> bool {
    let is_met = |wanted: &ComponentData| {
        target.iter().any(|(kind, name)| {
            *wanted.entity_type == **kind
                && (wanted.match_type == ANY || wanted._match.as_deref() == name.as_deref())
        })
    };
    request.components.iter().all(is_met) && (!request.strict || target.len() == request.components.len())
}

fn check(components: &[ComponentData]) -> Result<(), ApiError> {
    let invalid = |message: &str| Err(ApiError::new(ResponseError::InvalidRequest, message));
    for component in components {
        match (component.entity_type.as_str(), component.match_type, &component._match) {
            ("", ..) => return invalid("an entity type is empty"),
            (USER | CLIENT_ID | IP, EXACT, Some(_)) | (USER | CLIENT_ID | IP, DEFAULT | ANY, None) => {}
            (USER | CLIENT_ID | IP, ..) => {
                return invalid("an exact match needs a name, and the others take none");
            }
            (other, ..) => {
                return Err(ApiError::new(
                    ResponseError::UnsupportedVersion,
                    format!("there is no entity type {other}"),
                ));
            }
        }
    }
    if !duplicates(components.iter().map(|component| &component.entity_type)).is_empty() {
        return invalid("the filter has an entity type more than once");
    }
    if components.len() > 1 && components.iter().any(|component| *component.entity_type == *IP) {
        return invalid("an ip cannot be combined with a user or a client id");
    }
    Ok(())
}
