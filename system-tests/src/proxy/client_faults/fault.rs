//! Describes the faults that a proxy can inject between clients and brokers.

use std::fmt;
use std::time::Duration;

use kafka_protocol::ResponseError;

/// A fault injected between clients and brokers: its effect, and filters that select the affected requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientFault {
    pub(crate) effect: Effect,
    /// The names of the APIs to match, such as `Produce`. An empty list matches every API.
    pub(crate) apis: Vec<&'static str>,
    pub(crate) topic: Option<String>,
    /// The client IDs to match, as a pattern in which `*` matches any text.
    pub(crate) client_id: Option<String>,
    /// Only every nth matching request is affected.
    pub(crate) every: u32,
    /// The fault ends after it has affected this many requests.
    pub(crate) count: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The broker gets the request at once, and the client gets the response this much later.
    Delay(Duration),
    /// The connection is reset before the broker gets the request.
    Reset,
    /// The connection is reset after the broker has responded, and the client gets no response.
    LoseResponse,
    /// The proxy responds with an error, and the broker does not get the request.
    Fail(ErrorCode),
}

impl ClientFault {
    /// A fault that affects every request.
    pub(crate) const fn new(effect: Effect) -> Self {
        Self { effect, apis: Vec::new(), topic: None, client_id: None, every: 1, count: None }
    }

    /// The fault's step name in scenario files.
    pub(crate) const fn name(&self) -> &'static str {
        match self.effect {
            Effect::Delay(_) => "delay-responses",
            Effect::Reset => "reset-connections",
            Effect::LoseResponse => "lose-responses",
            Effect::Fail(_) => "fail-requests",
        }
    }
}

impl fmt::Display for ClientFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self.effect {
            Effect::Delay(latency) => write!(f, " by {}", humantime::format_duration(latency))?,
            Effect::Fail(error) => write!(f, " with {error}")?,
            Effect::Reset | Effect::LoseResponse => {}
        }

        let mut filters: Vec<_> = self.apis.iter().map(|api| (*api).to_owned()).collect();
        filters.extend(self.topic.as_ref().map(|topic| format!("topic {topic}")));
        filters.extend(self.client_id.as_ref().map(|id| format!("client {}", id.escape_debug())));
        filters.extend((self.every > 1).then(|| format!("1 in {}", self.every)));
        filters.extend(self.count.map(|count| format!("count {count}")));
        if filters.is_empty() { Ok(()) } else { write!(f, " ({})", filters.join(", ")) }
    }
}

/// An error code of Kafka's protocol, other than 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ErrorCode(pub(super) i16);

impl ErrorCode {
    /// Accepts a number, or a name such as `NOT_ENOUGH_REPLICAS` or `NotEnoughReplicas`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if let Ok(code) = text.parse() {
            return (code == -1 || code > 0).then_some(Self(code));
        }
        let errors = (-1..).filter_map(ResponseError::try_from_code);
        let mut named = errors.take_while(|error| !matches!(error, ResponseError::Unknown(_)));
        named.find(|error| is_spelling_of(text, &format!("{error:?}"))).map(Self::from)
    }
}

impl From<ResponseError> for ErrorCode {
    fn from(error: ResponseError) -> Self {
        Self(error.code())
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match ResponseError::try_from_code(self.0) {
            None | Some(ResponseError::Unknown(_)) => return self.0.fmt(f),
            Some(error) => format!("{error:?}"),
        };
        for (index, letter) in name.char_indices() {
            let separator = if index > 0 && letter.is_ascii_uppercase() { "_" } else { "" };
            write!(f, "{separator}{}", letter.to_ascii_uppercase())?;
        }
        Ok(())
    }
}

/// Whether `text` is the camel-case `name`, apart from case and separators.
pub(super) fn is_spelling_of(text: &str, name: &str) -> bool {
    text.replace(['_', '-'], "").eq_ignore_ascii_case(name)
}
