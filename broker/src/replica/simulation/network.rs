//! Messages between simulated brokers, and to their controller.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::AssignReplicasToDirsRequest;
use kafka_protocol::messages::alter_partition_response::PartitionData;
use metadata::controller::assign_replicas;
use rand::RngExt as _;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};

use super::World;
use super::log::Record;
use crate::replica::isr::IsrChange;
use crate::replica::isr_changer::response_event;
use crate::replica::role::{Event, Following, Leadership, Role};

#[derive(Clone, Debug)]
pub(super) enum Message {
    Fetch {
        from: i32,
        broker_epoch: BrokerEpoch,
        following: Following,
        end: usize,
        last: LeaderEpoch,
    },
    Response {
        to: i32,
        incarnation: u128,
        following: Following,
        end: usize,
        response: Response,
    },
    Alter {
        from: i32,
        incarnation: u128,
        broker_epoch: BrokerEpoch,
        change: IsrChange,
    },
    Altered {
        to: i32,
        incarnation: u128,
        change: IsrChange,
        result: PartitionData,
    },
    /// A broker's report to the controller of its log's state, or of its replica's log directory.
    Report(AssignReplicasToDirsRequest),
}

impl Message {
    /// Whether the broker sends or receives this message.
    pub(super) fn concerns(&self, broker: i32) -> bool {
        match self {
            Self::Fetch { from: id, following, .. } | Self::Response { to: id, following, .. } => {
                [*id, following.leader.0].contains(&broker)
            }
            Self::Alter { from: id, .. } | Self::Altered { to: id, .. } => *id == broker,
            Self::Report(request) => request.broker_id.0 == broker,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Response {
    Records(Vec<Record>, usize),
    Diverged(LeaderEpoch, usize),
}

impl World {
    /// Delivers a message, or drops it at random or because its broker is partitioned. AlterPartition messages are
    /// only delayed, because a leader retries them forever.
    pub(super) fn transmit(&mut self, message: Message) {
        let is_retried = matches!(message, Message::Alter { .. } | Message::Altered { .. });
        let is_cut = self.cut_off.is_some_and(|id| message.concerns(id));
        if is_cut && is_retried {
            self.messages.push(message);
        } else if !is_cut && (is_retried || self.random.random_bool(0.9)) {
            self.deliver(message);
        }
    }

    pub(super) fn deliver(&mut self, message: Message) {
        match message {
            Message::Fetch { from, broker_epoch, following, end, last } => {
                self.serve(from, broker_epoch, following, end, last);
            }
            Message::Response { to, incarnation, following, end, response } => {
                let broker = self.brokers.get_mut(&to).unwrap();
                let is_awaited = broker.incarnation == incarnation && broker.log.records.len() == end;
                if !is_awaited || !matches!(broker.role, Role::Follower(now) if now == following) {
                    return;
                }
                match response {
                    Response::Records(records, high_watermark) => {
                        for record in records {
                            if !broker.take_space(broker.uses_reserve) {
                                break;
                            }
                            broker.log.append(record);
                        }
                        let committed = high_watermark.min(broker.log.records.len());
                        broker.log.high_watermark = broker.log.high_watermark.max(committed);
                    }
                    Response::Diverged(epoch, end) => {
                        let own_end = broker.log.end_of(epoch).map_or(end, |(_, own_end)| own_end);
                        broker.log.truncate(end.min(own_end));
                    }
                }
            }
            Message::Alter { from, incarnation, broker_epoch, change } => {
                if self.brokers[&from].incarnation != incarnation {
                    return;
                }
                let result = self.alter(from, broker_epoch, &change);
                if self.random.random_bool(0.1) {
                    // Simulate a lost response: the controller has handled the request, but the leader sends it
                    // again.
                    self.messages.push(Message::Alter { from, incarnation, broker_epoch, change });
                } else {
                    self.messages.push(Message::Altered { to: from, incarnation, change, result });
                }
            }
            Message::Altered { to, incarnation, change, result } => {
                if self.brokers[&to].incarnation != incarnation {
                    return;
                }
                if let Some(event) = response_event(&change, Some(&result), self.instant()) {
                    self.step(to, event);
                }
            }
            Message::Report(request) => {
                if let Err(refusal) = self.decide(|draft| assign_replicas(draft, request)) {
                    assert_eq!(refusal.error, ResponseError::StaleBrokerEpoch);
                }
            }
        }
    }

    /// Builds a leader's response to a fetch.
    fn serve(
        &mut self,
        from: i32,
        broker_epoch: BrokerEpoch,
        following: Following,
        end: usize,
        last: LeaderEpoch,
    ) {
        let now = self.instant();
        let Some(leader) = self.brokers.get(&following.leader.0) else { return };
        if leader.role.leadership().map(Leadership::epoch) != Some(following.epoch) {
            return;
        }
        let log = &leader.log;
        let parts = (last != LeaderEpoch::NONE).then(|| match log.end_of(last) {
            Some((epoch, own_end)) => (epoch < last || own_end < end).then_some((epoch, own_end)),
            None => Some((log.latest().max(LeaderEpoch(0)), log.records.len())),
        });
        let response = match parts.flatten() {
            Some((epoch, end)) => Response::Diverged(epoch, end),
            None if end > log.records.len() => return,
            None => {
                let known = self.versions[leader.version].0.broker(BrokerId(from));
                let eligible = known.is_some_and(|known| known.is_active() && known.epoch == broker_epoch);
                let replica = BrokerId(from);
                let at = Offset(end as i64);
                let event =
                    Event::Fetched { replica, broker_epoch, from: at, start: Offset(0), eligible, now };
                self.step(following.leader.0, event);
                let count = self.random.random_range(0..12);
                let log = &self.brokers[&following.leader.0].log;
                let records = log.records.iter().skip(end).take(count).copied().collect();
                Response::Records(records, log.high_watermark)
            }
        };
        let incarnation = self.brokers[&from].incarnation;
        // Drop the response if the follower has restarted since it sent the fetch.
        if self.brokers[&from].epoch == broker_epoch {
            self.messages.push(Message::Response { to: from, incarnation, following, end, response });
        }
    }
}
