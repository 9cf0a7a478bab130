//! Parses and formats one step of a test case. A request step has the syntax
//! `[controller] [from ADDRESS] [on NAME] Api [vN] Field=value... [until Path=value] [ignore Field...] [-> x=Path...]`.

use std::fmt;
use std::net::Ipv4Addr;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;

use super::Operation;
use crate::conformance::session::Variables;
use crate::protocol::notation;
use crate::protocol::{self, Api};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Listener {
    Broker,
    Controller,
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) listener: Listener,
    /// The loopback address to connect from. Tests set it so that host-based ACLs can tell clients apart.
    pub(crate) source: Option<Ipv4Addr>,
    /// The name of a separate connection to send the request on, so that it can stay pending while later steps
    /// run.
    pub(crate) connection: Option<String>,
    pub(crate) api: &'static Api,
    pub(crate) version: i16,
    pub(crate) fields: Value,
    /// The request is repeated until the response has these values at these paths.
    pub(crate) until: Vec<(String, Value)>,
    /// Response fields that are not compared.
    pub(crate) ignored: Vec<String>,
    /// Variables to set after a successful response, each with a response field path or a literal value.
    pub(crate) captures: Vec<(String, Value)>,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Send(Request),
    /// Waits for the outstanding response on a connection.
    Await(String),
    /// Reads the outstanding response on the named connection, unless the request is still pending in the broker.
    Poll(String),
    Operate(Operation),
}

#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// The file and line.
    pub(crate) origin: String,
    /// The values chosen for this step from the `(a|b)` groups in its source line.
    pub(crate) choices: Vec<String>,
    pub(crate) action: Action,
}

impl Step {
    /// Parses a line, whose `(a|b)` groups are already expanded, into one step per API version.
    pub(super) fn parse(words: &[&str]) -> anyhow::Result<Vec<Self>> {
        let actions = match words {
            ["await", connection] => vec![Action::Await((*connection).into())],
            ["poll", connection] => vec![Action::Poll((*connection).into())],
            [word] if let Some(operation) = Operation::parse(word) => vec![Action::Operate(operation)],
            _ => parse_requests(words)?.into_iter().map(Action::Send).collect(),
        };
        Ok(actions
            .into_iter()
            .map(|action| Self { origin: String::new(), choices: Vec::new(), action })
            .collect())
    }

    /// Makes this step send its request on the connection named `connection`. Steps that send no request are
    /// unchanged.
    pub(super) fn on(mut self, connection: &str) -> Self {
        if let Action::Send(request) = &mut self.action {
            request.connection = Some(connection.into());
        }
        self
    }

    pub(crate) const fn request(&self) -> Option<&Request> {
        match &self.action {
            Action::Send(request) => Some(request),
            Action::Await(_) | Action::Poll(_) | Action::Operate(_) => None,
        }
    }

    /// A short label for the step, such as its API name, without the version and fields.
    pub(crate) fn kind(&self) -> String {
        match &self.action {
            Action::Send(Request { listener: Listener::Controller, api, .. }) => {
                format!("controller {}", api.name)
            }
            Action::Send(request) => request.api.name.into(),
            Action::Await(_) => "await".into(),
            Action::Poll(_) => "poll".into(),
            Action::Operate(operation) => operation.name().into(),
        }
    }
}

fn parse_requests(mut words: &[&str]) -> anyhow::Result<Vec<Request>> {
    let mut listener = Listener::Broker;
    let mut connection = None;
    if let ["controller", rest @ ..] = words {
        (listener, words) = (Listener::Controller, rest);
    }
    let mut source = None;
    if let ["from", address, rest @ ..] = words {
        let parsed = address.parse().ok().filter(Ipv4Addr::is_loopback);
        (source, words) = (Some(parsed.with_context(|| format!("`{address}` is not in 127.0.0.0/8"))?), rest);
    }
    if let ["on", name, rest @ ..] = words {
        (connection, words) = (Some((*name).to_owned()), rest);
    }

    let (name, mut words) = words.split_first().context("the API is missing")?;
    let api = protocol::api(name).with_context(|| format!("`{name}` is neither an API nor a definition"))?;
    let mut versions = vec![*api.request.versions.end()];
    if let Some((range, rest)) =
        words.split_first().and_then(|(first, rest)| Some((first.strip_prefix('v')?, rest)))
    {
        (versions, words) = (parse_versions(api, range)?, rest);
    }

    let clause = |keyword: &str| {
        let start = words.iter().position(|word| *word == keyword).map_or(words.len(), |at| at + 1);
        until_keyword(words.get(start..).unwrap_or_default())
    };
    let pairs = |keyword| match notation::parse_fields(clause(keyword))? {
        Value::Object(pairs) => Ok(pairs.into_iter().collect::<Vec<_>>()),
        _ => bail!("expected Name=value after {keyword}"),
    };
    let fields = notation::parse_fields(until_keyword(words))?;
    let until = pairs("until")?;
    let captures = pairs("->")?;
    let ignored = clause("ignore").iter().map(|name| (*name).to_owned()).collect();
    let request = Request { listener, source, connection, api, version: 0, fields, until, ignored, captures };

    // Encode the request now to catch unknown fields and wrong types before any broker starts.
    let placeholder = Variables::placeholder().resolve(&request.fields);
    let checked = |version| {
        protocol::encode_request(api, version, &placeholder)?;
        Ok(Request { version, ..request.clone() })
    };
    versions.into_iter().map(checked).collect()
}

fn until_keyword<'a>(words: &'a [&'a str]) -> &'a [&'a str] {
    words.split(|word| ["until", "ignore", "->"].contains(word)).next().unwrap_or_default()
}

/// Parses an API version range: `*`, `3`, `3+` or `3-5`. A single version is accepted even if Kafka does not support
/// it, so that tests can send unsupported versions.
fn parse_versions(api: &Api, range: &str) -> anyhow::Result<Vec<i16>> {
    let number =
        |text: &str| text.parse::<i16>().with_context(|| format!("v{range} is not v3, v3-5, v3+ or v*"));
    let versions = match (range.strip_suffix('+'), range.split_once('-')) {
        _ if range == "*" => api.request.versions.clone(),
        (Some(first), _) => number(first)?..=*api.request.versions.end(),
        (_, Some((first, last))) => number(first)?..=number(last)?,
        _ => number(range)?..=number(range)?,
    };
    ensure!(!versions.is_empty(), "{} has no version in v{range}", api.name);
    Ok(versions.collect())
}

/// Formats the step in case file syntax.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let request = match &self.action {
            Action::Send(request) => request,
            Action::Await(connection) | Action::Poll(connection) => {
                return write!(f, "{} {connection}", self.kind());
            }
            Action::Operate(operation) => return f.write_str(operation.name()),
        };

        let mut words = Vec::new();
        words.extend((request.listener == Listener::Controller).then(|| "controller".to_owned()));
        words.extend(request.source.map(|address| format!("from {address}")));
        words.extend(request.connection.iter().map(|name| format!("on {name}")));
        words.push(format!("{} v{}", request.api.name, request.version));
        words.extend(request.fields.as_object().into_iter().flat_map(notation::print_fields));

        let pairs = |pairs: &[(String, Value)]| notation::print_fields(&pairs.iter().cloned().collect());
        let clauses = [
            ("until", pairs(&request.until)),
            ("ignore", request.ignored.clone()),
            ("->", pairs(&request.captures)),
        ];
        for (keyword, clause) in clauses.into_iter().filter(|(_, clause)| !clause.is_empty()) {
            words.push(format!("{keyword} {}", clause.join(" ")));
        }
        f.write_str(&words.join(" "))
    }
}
