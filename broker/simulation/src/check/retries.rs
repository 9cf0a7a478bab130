//! While no fault is in force and the cluster has settled, a client gets no retriable error.
//!
//! The cluster also changes by itself, for example when it creates an internal topic or elects a preferred leader, and
//! its metadata shows that only a little later. So an error counts once the cluster has stayed settled after it.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::{Kind, report};
use crate::clients::ClientId;
use crate::plan::NodeId;

/// The time within which a change that has caused an error shows in every broker's metadata.
const CONFIRMATION_MS: u64 = 2000;

/// An error that a client has got, and what the client knew.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) client: ClientId,
    pub(crate) node: NodeId,
    pub(crate) api: ApiKey,
    pub(crate) error: ResponseError,
    pub(crate) asked_ms: u64,
    pub(crate) answered_ms: u64,
    /// All that the client knows of leaders and coordinators, it has learned since this time.
    pub(crate) metadata_ms: u64,
    pub(crate) transaction_expires_ms: u64,
}

/// Why a healthy cluster of Apache Kafka gives a retriable error too.
#[derive(Clone, Copy, Debug)]
enum Excuse {
    /// The client has chosen the node before the cluster settled. It fetches new metadata after the error.
    OldMetadata,
    /// InitProducerId starts to abort the transaction of the previous producer, and tells the new one to ask again.
    FencesPredecessor,
    /// With transaction version 1, the client itself waits for the markers of its previous transaction.
    OldTransactionProtocol,
    /// The coordinator is aborting a transaction that has outlived its timeout.
    TransactionExpired,
}

impl Answer {
    /// REBALANCE_IN_PROGRESS and the other errors that tell a member to join again are not retriable.
    fn is_retriable(&self) -> bool {
        // Clients retry this one, although kafka-protocol's table does not say so.
        self.error.is_retriable() || self.error == ResponseError::ConcurrentTransactions
    }

    fn excuse(&self, settled_ms: u64) -> Option<Excuse> {
        use ResponseError::*;
        match (self.api, self.error) {
            (_, NotLeaderOrFollower | FencedLeaderEpoch | NotCoordinator)
            | (_, UnknownTopicOrPartition | UnknownTopicId | InconsistentTopicId)
                if self.metadata_ms < settled_ms =>
            {
                Some(Excuse::OldMetadata)
            }
            (ApiKey::InitProducerId, ConcurrentTransactions) => Some(Excuse::FencesPredecessor),
            (ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn, ConcurrentTransactions) => {
                Some(Excuse::OldTransactionProtocol)
            }
            (ApiKey::EndTxn, ConcurrentTransactions) if self.answered_ms >= self.transaction_expires_ms => {
                Some(Excuse::TransactionExpired)
            }
            _ => None,
        }
    }
}

/// A time in which the cluster has been settled without a break.
struct Period {
    since_ms: u64,
    /// Errors up to this time have been judged.
    judged_ms: u64,
    /// The first error without an excuse, while it awaits its confirmation.
    suspect: Option<Answer>,
}

#[derive(Default)]
pub(crate) struct Retries {
    period: Option<Period>,
    /// For how long the rule has applied in all.
    pub(crate) judged_ms: u64,
}

impl Retries {
    pub(crate) fn unsettle(&mut self) {
        self.period = None;
    }

    /// Notes that the cluster is settled at `now_ms`, and has been since the last call unless it was unsettled.
    pub(crate) fn on_settled(&mut self, now_ms: u64) {
        let period = self.period.get_or_insert(Period { since_ms: now_ms, judged_ms: now_ms, suspect: None });
        let judged_ms = period.judged_ms.max(now_ms.saturating_sub(CONFIRMATION_MS));
        self.judged_ms += judged_ms - std::mem::replace(&mut period.judged_ms, judged_ms);
        if let Some(Answer { client, node, api, error, asked_ms, answered_ms, .. }) =
            period.suspect.take_if(|answer| answer.answered_ms <= judged_ms)
        {
            let (took_ms, since_ms) = (answered_ms - asked_ms, period.since_ms);
            let detail = format!(
                "node {node} answers {api:?} of client {client:?} with {error:?} at {answered_ms} ms, after \
                 {took_ms} ms. The cluster has been settled since {since_ms} ms"
            );
            report(Kind::NeedlessRetry, detail);
        }
    }

    pub(crate) fn on_error(&mut self, answer: Answer) {
        let Some(period) = &mut self.period else { return };
        if !answer.is_retriable() || answer.asked_ms < period.since_ms {
            return;
        }
        match answer.excuse(period.since_ms) {
            Some(excuse) => super::count(&format!("retriable errors excused as {excuse:?}")),
            None => period.suspect = period.suspect.or(Some(answer)),
        }
    }
}
