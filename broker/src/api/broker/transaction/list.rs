//! ListTransactions: the transactional ids that this broker coordinates.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator::journal::Millis;
use coordinator::transaction::{Status, Transaction};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use kafka_protocol::protocol::StrBytes;
use regex::{Regex, RegexBuilder};

use crate::api::broker::Broker;
use crate::network::RequestContext;

/// Kafka transaction states that are accepted in a state filter, although no transaction is ever listed with them.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The limit on the size of a compiled pattern.
const REGEX_BYTES_MAX: usize = 2 << 20;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let error = |error: ResponseError| ListTransactionsResponse::default().with_error_code(error.code());
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(whole_match).transpose() else {
        return error(ResponseError::InvalidRegularExpression);
    };
    let states: BTreeSet<_> = request.state_filters.iter().map(StrBytes::as_str).collect();
    let producers: BTreeSet<_> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let passes = |id: &StrBytes, transaction: &Transaction, now: Millis| {
        // Use -1 as the start time if the transactional id has no transaction, so that the duration filter gives the
        // same result as in Kafka.
        let lasts_ms = now.saturating_sub(transaction.started_at.unwrap_or(-1));
        (states.is_empty() || states.contains(transaction.status.name()))
            && (producers.is_empty() || producers.contains(&transaction.producer.id.0))
            && (request.duration_filter < 0 || lasts_ms > request.duration_filter)
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    };
    let listed = broker.coordinators.all_transactions(|transactions, now| {
        let listed = transactions.iter().filter(|(id, transaction)| passes(id, transaction, now));
        listed.map(|(id, transaction)| state(id, transaction)).collect()
    });
    let is_known = |state: &str| {
        TRANSIENT_STATES.contains(&state) || Status::ALL.iter().any(|known| known.name() == state)
    };
    let unknown = states.iter().filter(|state| !is_known(state)).map(|state| (*state).to_owned().into());
    let response = ListTransactionsResponse::default().with_unknown_state_filters(unknown.collect());
    listed.map_or_else(error, |listed| response.with_transaction_states(listed))
}

/// Compiles a pattern that must match a whole id. It is validated before being wrapped in a group, because
/// wrapping would make `a)(b` valid.
fn whole_match(pattern: &str) -> Result<Regex, regex::Error> {
    let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build();
    compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")))
}

fn state(id: &StrBytes, transaction: &Transaction) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(id.clone().into())
        .with_producer_id(transaction.producer.id.0.into())
        .with_transaction_state(transaction.status.name().into())
}
