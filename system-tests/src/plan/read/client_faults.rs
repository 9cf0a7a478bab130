//! Reads the steps that inject faults between clients and brokers.

use super::fields::{Field, Fields, Result};
use super::topic_name;
use crate::clients::operator::CLIENT_ID;
use crate::plan::action::Action;
use crate::plan::{Condition, Plan, Task};
use crate::proxy::client_faults::{ClientFault, Effect, ErrorCode, api_name, names_topics, refusable_apis};

const COUNT_MAX: u32 = 1_000_000_000;

/// Parses a client fault step. Returns `None` if `name` is not a client fault.
pub(super) fn fault(name: &str, table: &Fields<'_>, plan: &Plan) -> Result<Option<ClientFault>> {
    let effect = match name {
        "delay-responses" => Effect::Delay(table.required("latency")?.duration()?),
        "reset-connections" => Effect::Reset,
        "lose-responses" => Effect::LoseResponse,
        "fail-requests" => {
            // Require `api`, because an error code is meaningful only for specific APIs.
            table.required("api")?;
            Effect::Fail(error_code(table.required("error")?)?)
        }
        _ => return Ok(None),
    };

    let topic = table.optional("topic", |field| topic_name(field, plan))?;
    let api = |field| api(field, effect, topic.is_some());
    let apis = match table.get("api") {
        None => Vec::new(),
        Some(field) if field.as_list().is_some() => field.list(api)?,
        Some(field) => vec![api(field)?],
    };
    Ok(Some(ClientFault {
        effect,
        apis,
        topic,
        client_id: table.optional("client_id", client_id)?,
        every: table.optional("every", |field| field.integer(1..=COUNT_MAX))?.unwrap_or(1),
        count: table.optional("count", |field| field.integer(1..=COUNT_MAX))?,
    }))
}

pub(super) fn injected(table: &Fields<'_>, plan: &Plan) -> Result<Condition> {
    let latest = plan.steps.iter().rev().find_map(|step| match &step.task {
        Task::Do(Action::Client(fault, _)) => Some(fault),
        _ => None,
    });
    let count = latest.ok_or_else(|| table.invalid("needs an earlier step with a client fault"))?.count;
    let requests = table.optional("requests", |field| field.integer(1..=count.unwrap_or(COUNT_MAX)))?;
    Ok(Condition::Injected(requests.or(count).unwrap_or(1)))
}

fn api(field: Field<'_>, effect: Effect, has_topic: bool) -> Result<&'static str> {
    let name = field.as_text().and_then(api_name).ok_or_else(|| {
        field.expected("the name of a Kafka API, such as \"Produce\", \"Fetch\" or \"OffsetCommit\"")
    })?;
    if matches!(effect, Effect::Fail(_)) && refusable_apis().all(|api| api != name) {
        let apis = Vec::from_iter(refusable_apis()).join(", ");
        return Err(field.invalid(format!("no error can be injected for {name}, only for {apis}")));
    }
    if has_topic && !names_topics(name) {
        return Err(field.invalid(format!("{name} requests name no topic, so `topic` would match none")));
    }
    Ok(name)
}

fn error_code(field: Field<'_>) -> Result<ErrorCode> {
    ErrorCode::parse(&field.scalar()?).ok_or_else(|| {
        field.expected("the name or the code of a Kafka error, such as \"NOT_ENOUGH_REPLICAS\" or 19")
    })
}

fn client_id(field: Field<'_>) -> Result<String> {
    let pattern = field.text()?;
    if pattern.starts_with(CLIENT_ID) {
        return Err(
            field.invalid(format!("ids that begin with {CLIENT_ID} are the runner's, and get no faults"))
        );
    }
    Ok(pattern.into())
}
