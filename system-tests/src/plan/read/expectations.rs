//! Parses the parts of a scenario file that test a user's application: input records, expected output, and related
//! wait conditions.

use super::fields::{Field, Fields, Result};
use super::{defined, early_topic_name};
use crate::check::output::{Delivery, Expectation, Selector};
use crate::clients::Input;
use crate::plan::{Condition, Plan};

const COUNT_MAX: u32 = 1_000_000;

pub(super) fn input(table: &Fields<'_>, plan: &Plan) -> Result<Input> {
    let field = table.required("topic")?;
    let topic = early_topic_name(field, plan)?;
    check_unwritten(field, &topic, plan)?;

    let count = |key| table.optional(key, |field| field.integer(1..=COUNT_MAX));
    Ok(Input {
        topic,
        records: count("records")?,
        records_per_second: count("rate")?.unwrap_or(100),
        keys: count("keys")?.unwrap_or(10),
        key: table.optional("key", template)?.unwrap_or("key-{key}").into(),
        value: table.optional("value", template)?.unwrap_or(r#"{"id": {id}}"#).into(),
        headers: table
            .optional("headers", |field| field.settings(|_, text| template_problem(text)))?
            .unwrap_or_default(),
    })
}

fn check_unwritten(field: Field<'_>, topic: &str, plan: &Plan) -> Result<()> {
    if plan.inputs.iter().any(|input| input.topic == topic) {
        return Err(field.invalid(format!("an [[input]] already writes to {topic}")));
    }
    if plan.producers.iter().any(|producer| producer.load.topic == topic) {
        return Err(field.invalid(format!("a [[producer]] already writes to {topic}")));
    }
    Ok(())
}

fn template(field: Field<'_>) -> Result<&str> {
    let text = field.text()?;
    template_problem(text).map_or(Ok(text), |problem| Err(field.invalid(problem)))
}

/// Validates the placeholders of a record template. A single word in braces is a placeholder; other braces, as in
/// JSON, are literal.
fn template_problem(text: &str) -> Option<String> {
    let enclosed = text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    let mut words = enclosed.filter(|word| {
        !word.is_empty() && word.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '_')
    });
    let unknown = words.find(|word| !["id", "key"].contains(word))?;
    Some(format!("unknown placeholder {{{unknown}}}; the placeholders are {{id}} and {{key}}"))
}

pub(super) fn expectation(table: &Fields<'_>, plan: &Plan) -> Result<Expectation> {
    let input = early_topic_name(table.required("input")?, plan)?;
    let field = table.required("output")?;
    let output = early_topic_name(field, plan)?;
    if output == input {
        return Err(field.invalid("it must differ from `input`"));
    }
    check_unwritten(field, &output, plan)?;

    let field = table.required("match")?;
    let input_id = selector(field)?;
    if let Some(source) = plan.inputs.iter().find(|source| source.topic == input) {
        check_unique(field, &input_id, source)?;
    }

    let flag = |key| table.optional(key, Field::boolean).map(Option::unwrap_or_default);
    Ok(Expectation {
        input,
        output,
        output_id: table.optional("output_match", selector)?.unwrap_or_else(|| input_id.clone()),
        input_id,
        group: table.optional("group", |field| group(field, plan))?,
        delivery: table.optional("delivery", delivery)?.unwrap_or(Delivery::AtLeastOnce),
        ordered: flag("ordered")?,
        allow_unmatched: flag("allow_unmatched")?,
    })
}

fn selector(field: Field<'_>) -> Result<Selector> {
    let selector = field.as_text().and_then(Selector::parse);
    selector.ok_or_else(|| field.expected(r#""key", "value", "header:NAME" or "json:FIELD""#))
}

/// Checks that `selector` identifies input records uniquely. It generates two records that have the same value for
/// the `{key}` placeholder, and fails if `selector` extracts the same ID from both.
fn check_unique(field: Field<'_>, selector: &Selector, input: &Input) -> Result<()> {
    let topic = &input.topic;
    let id = |number| {
        let id = selector.id(&input.record(number));
        id.map_err(|cause| field.invalid(format!("a record of the [[input]] for {topic} has no id: {cause}")))
    };
    if id(0)? == id(input.keys)? {
        return Err(field.invalid(format!(
            "records of the [[input]] for {topic} share this id; select a part that contains {{id}}"
        )));
    }
    Ok(())
}

fn group(field: Field<'_>, plan: &Plan) -> Result<String> {
    let group = field.text()?;
    if group.is_empty() {
        return Err(field.expected("the id of the application's consumer group"));
    }
    if plan.consumers.iter().any(|consumer| consumer.group == group) {
        return Err(
            field.invalid(format!("{group} has a [[consumer]], which would take the application's input"))
        );
    }
    Ok(group.into())
}

fn delivery(field: Field<'_>) -> Result<Delivery> {
    let found = [Delivery::AtLeastOnce, Delivery::ExactlyOnce]
        .into_iter()
        .find(|delivery| field.as_text() == Some(delivery.name()));
    found.ok_or_else(|| field.expected(r#""at-least-once" or "exactly-once""#))
}

pub(super) fn written(table: &Fields<'_>, plan: &Plan) -> Result<Condition> {
    let topic =
        defined(table.required("topic")?, "[[input]] for", plan.inputs.iter().map(|input| &input.topic))?;
    let limit = plan.inputs.iter().find(|input| input.topic == topic).and_then(|input| input.records);
    let records = table.optional("records", |field| field.integer(1..=limit.unwrap_or(COUNT_MAX)))?;
    let records = records
        .or(limit)
        .ok_or_else(|| table.invalid("needs `records`, since its [[input]] has no limit"))?;
    Ok(Condition::Written(topic, records))
}

pub(super) fn processed(table: &Fields<'_>, plan: &Plan) -> Result<Condition> {
    let inputs = plan.expectations.iter().map(|expectation| &expectation.input);
    defined(table.required("topic")?, "[[expectation]] with the input", inputs).map(Condition::Processed)
}
