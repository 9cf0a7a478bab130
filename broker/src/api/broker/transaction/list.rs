//! ListTransactions: the transactional ids that this broker coordinates.

use std::sync::Arc;

use coordinator::journal::Millis;
use coordinator::transaction::{Status, Transaction};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use kafka_protocol::protocol::StrBytes;
use regex::Regex;

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let pattern = request.transactional_id_pattern.as_ref().filter(|pattern| !pattern.is_empty());
    let pattern = match pattern.map(|pattern| Regex::new(&format!("^(?:{pattern})$"))).transpose() {
        Ok(pattern) => pattern,
        Err(_) => {
            let error_code = ResponseError::InvalidRegularExpression.code();
            return ListTransactionsResponse::default().with_error_code(error_code);
        }
    };
    let passes = |id: &StrBytes, transaction: &Transaction, now: Millis| {
        let in_state = request.state_filters.iter().any(|state| **state == *transaction.status.name());
        let of_producer = request.producer_id_filters.iter().any(|id| id.0 == transaction.producer.id.0);
        let lasts_ms = transaction.started_at.map_or(0, |started_at| now - started_at);
        (request.state_filters.is_empty() || in_state)
            && (request.producer_id_filters.is_empty() || of_producer)
            && (request.duration_filter < 0 || lasts_ms > request.duration_filter)
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    };
    let listed = broker.coordinators.all_transactions(|transactions, now| {
        let listed = transactions.iter().filter(|(id, transaction)| passes(id, transaction, now));
        listed.map(|(id, transaction)| state(id, transaction)).collect()
    });
    let known = |state: &StrBytes| Status::ALL.iter().any(|known| known.name() == &**state);
    let unknown = request.state_filters.iter().filter(|state| !known(state)).cloned().collect();
    let response = ListTransactionsResponse::default().with_unknown_state_filters(unknown);
    match listed {
        Ok(states) => response.with_transaction_states(states),
        Err(error) => response.with_error_code(error.code()),
    }
}

fn state(id: &StrBytes, transaction: &Transaction) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(id.clone().into())
        .with_producer_id(transaction.producer.id.0.into())
        .with_transaction_state(transaction.status.name().into())
}
