//! The model of the group's committed offsets: a list of writes, in the order in which the coordinator got
//! them.
//!
//! Each commit uses its index in the list of writes as the offset value, so a fetched offset identifies the commit
//! that wrote it.

use std::collections::BTreeMap;

use coordinator::group::{Commit, CommittedOffset, Groups, Topics};
use coordinator::journal::{Millis, Producer, Reply};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::batch::Marker;
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::fault::Faults;
use super::member::Member;
use super::plan::Protocol;
use super::request::{Outcome, Request};
use super::topics::{self, Partition, Partitions};
use crate::protocols::harness::GROUP;

#[derive(Debug)]
enum Change {
    Commit { partitions: Partitions, at: Millis, transaction: Option<usize> },
    DeleteOffsets(Partitions),
    DeleteGroup,
}

#[derive(Debug)]
struct Write {
    change: Change,
    request: Request,
}

/// A member's commit that waits for its response.
#[derive(Debug)]
struct MemberCommit {
    member_id: StrBytes,
    protocol: Protocol,
    partitions: Partitions,
    request: Request,
}

#[derive(Debug, Default)]
struct Transaction {
    commits: Option<bool>,
    marker: Option<Request>,
}

#[derive(Debug, Default)]
pub(super) struct Offsets {
    retention_ms: Millis,
    writes: Vec<Write>,
    /// All transactions. Each uses its index as its producer id.
    transactions: Vec<Transaction>,
    /// The open transaction of each member.
    open: BTreeMap<usize, usize>,
    member_commits: Vec<MemberCommit>,
    /// For each member, the partitions that it has begun to consume after fetching their stable offset.
    claims: BTreeMap<usize, Partitions>,
    /// The member that most recently began to consume each partition.
    claimants: BTreeMap<Partition, StrBytes>,
}

impl Offsets {
    pub(super) fn new(retention_ms: Millis) -> Self {
        Self { retention_ms, ..Self::default() }
    }

    /// Commits offsets for the partitions that the member believes it owns, even if it has been paused long enough to
    /// lose them.
    pub(super) fn commit_as_member(
        &mut self,
        (index, member): (usize, &Member),
        is_transactional: bool,
        groups: &mut Groups,
        cluster: &dyn Topics,
        now: Millis,
    ) {
        let mut partitions = self.claims.get(&index).cloned().unwrap_or_default();
        partitions.retain(|(topic_id, _)| cluster.by_id(*topic_id).is_some());
        let Some(process) = member.process.as_ref().filter(|_| !partitions.is_empty()) else { return };
        let transaction = is_transactional.then(|| {
            *self.open.entry(index).or_insert_with(|| {
                self.transactions.push(Transaction::default());
                self.transactions.len() - 1
            })
        });
        let commit = Commit {
            member_id: process.id.clone(),
            instance_id: process.instance_id.clone(),
            generation: process.epoch,
            producer: transaction.map(producer),
            ..commit_without_member(GROUP, &partitions, self.writes.len(), cluster, now)
        };
        let request = Request::send(|reply| groups.commit(commit, reply, now));
        self.push(Change::Commit { partitions: partitions.clone(), at: now, transaction }, request.clone());
        let member_id = process.id.clone();
        self.member_commits.push(MemberCommit {
            member_id,
            protocol: member.setup.protocol,
            partitions,
            request,
        });
    }

    pub(super) fn commit_as_operator(
        &mut self,
        partitions: Partitions,
        groups: &mut Groups,
        cluster: &dyn Topics,
        now: Millis,
    ) {
        let commit = commit_without_member(GROUP, &partitions, self.writes.len(), cluster, now);
        let request = Request::send(|reply| groups.commit(commit, reply, now));
        self.push(Change::Commit { partitions, at: now, transaction: None }, request);
    }

    pub(super) fn deleting_offsets(&mut self, partitions: Partitions, request: Request) {
        self.push(Change::DeleteOffsets(partitions), request);
    }

    pub(super) fn deleting_group(&mut self, request: Request) {
        self.push(Change::DeleteGroup, request);
    }

    fn push(&mut self, change: Change, request: Request) {
        self.writes.push(Write { change, request });
    }

    /// Ends a member's open transaction. It commits only if `commits` is set and all its offset commits have
    /// succeeded, and aborts otherwise.
    pub(super) fn end_transaction(&mut self, member: usize, commits: bool) {
        let Some(index) = self.open.remove(&member) else { return };
        let is_part = |write: &&Write| matches!(write.change, Change::Commit { transaction, .. } if transaction == Some(index));
        let is_complete =
            self.writes.iter().filter(is_part).all(|write| write.request.outcome() == Outcome::Done);
        self.transactions[index].commits = Some(commits && is_complete);
    }

    /// Sends the marker of each ended transaction, and resends markers that failed, as a real transaction coordinator
    /// does.
    pub(super) fn send_markers(&mut self, groups: &mut Groups) {
        for (index, transaction) in self.transactions.iter_mut().enumerate() {
            let outcome = transaction.marker.as_ref().map(Request::outcome);
            if let Some(committed) = transaction.commits
                && !matches!(outcome, Some(Outcome::Done | Outcome::Pending))
            {
                let marker = Marker { committed, coordinator_epoch: 0 };
                let send = |reply: Reply<_>| groups.write_end(producer(index), marker, false, reply);
                transaction.marker = Some(Request::send(send));
            }
        }
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &Request> {
        let markers = self.transactions.iter().filter_map(|transaction| transaction.marker.as_ref());
        self.writes.iter().map(|write| &write.request).chain(markers)
    }

    /// Checks that the offset commits which just succeeded did not come from a member that should have been fenced.
    /// The member must still be in the group, and no other member may have taken over one of the partitions and
    /// fetched its offset, because that member would process the same records again.
    pub(super) fn check_commits(&mut self, groups: &Groups, faults: &mut Faults) {
        let completed = self.member_commits.extract_if(.., |it| it.request.outcome() != Outcome::Pending);
        for commit in completed.filter(|it| it.request.outcome() == Outcome::Done) {
            let member_id = &commit.member_id;
            let group_id = StrBytes::from(GROUP);
            let (name, is_member) = match commit.protocol {
                // Skip the membership check for classic members, whose removal is not written to the log.
                Protocol::Classic(..) => ("fenced-member-commits/classic", true),
                Protocol::Streams => {
                    let mut members =
                        groups.describe_streams_group(&group_id, false).into_iter().flat_map(|it| it.members);
                    ("fenced-member-commits/streams", members.any(|member| member.member_id == *member_id))
                }
                Protocol::Consumer | Protocol::Pattern | Protocol::Share => {
                    let mut members =
                        groups.describe_consumer_group(&group_id).into_iter().flat_map(|it| it.members);
                    ("fenced-member-commits/consumer", members.any(|member| member.member_id == *member_id))
                }
            };
            let mut claimants = commit.partitions.iter().map(|partition| &self.claimants[partition]);
            if let Some(other) = claimants.find(|claimant| *claimant != member_id) {
                faults.report(name, format!("{member_id} commits after {other} has fetched the offset"));
            } else if !is_member {
                faults.report(name, format!("{member_id} commits after its removal"));
            }
        }
    }

    /// Forgets the partitions that a member has lost, and fetches the offsets of its new partitions.
    pub(super) fn follow_assignment(
        &mut self,
        (index, member): (usize, &Member),
        groups: Option<&Groups>,
        cluster: &dyn Topics,
        now: Millis,
        faults: &mut Faults,
    ) {
        let mut claims = self.claims.remove(&index).unwrap_or_default();
        let Some(process) = member.process.as_ref().filter(|_| member.setup.protocol != Protocol::Share)
        else {
            return;
        };
        claims.retain(|partition| process.owned.contains(partition));
        if let Some(groups) = groups.filter(|_| member.in_session(now).is_some()) {
            for partition in &process.owned {
                if !claims.contains(partition) && self.fetch(*partition, groups, cluster, now, faults) {
                    self.claimants.insert(*partition, process.id.clone());
                    claims.insert(*partition);
                }
            }
        }
        self.claims.insert(index, claims);
    }

    /// Fetches a partition's stable offset, and checks it. Returns whether the coordinator gave one.
    pub(super) fn fetch(
        &self,
        partition: Partition,
        groups: &Groups,
        cluster: &dyn Topics,
        now: Millis,
        faults: &mut Faults,
    ) -> bool {
        let Some(name) = topics::named(partition, cluster) else { return false };
        match groups.committed_offset(&GROUP.into(), &name, true) {
            Ok(offset) => {
                let position = offset.map(|committed| committed.offset.0 as usize);
                if let Err(fault) = self.explain(partition, position, now) {
                    faults.report(fault, format!("the offset of {name} is that of commit {position:?}"));
                }
                true
            }
            Err(error) => {
                assert_eq!(error, ResponseError::UnstableOffsetCommit);
                false
            }
        }
    }

    /// Checks that the fetched offset comes from a write that could be the partition's latest. The error names the
    /// violation.
    fn explain(&self, partition: Partition, fetched: Option<usize>, now: Millis) -> Result<(), &'static str> {
        if let Some(Change::Commit { partitions, .. }) = fetched.map(|position| &self.writes[position].change)
            && !partitions.contains(&partition)
        {
            return Err("new-topic-inherits-offset");
        }

        let mut may_be_deleted = false;
        for (position, write) in self.writes.iter().enumerate().rev() {
            let is_done = match write.request.outcome() {
                Outcome::Done => true,
                Outcome::Pending | Outcome::Unknown => false,
                Outcome::Refused(_) => continue,
            };
            match &write.change {
                Change::Commit { partitions, .. } | Change::DeleteOffsets(partitions)
                    if !partitions.contains(&partition) => {}
                Change::DeleteOffsets(_) | Change::DeleteGroup if fetched.is_none() => return Ok(()),
                Change::DeleteOffsets(_) if is_done => return Err("deleted-offset-returns"),
                Change::DeleteGroup if is_done => return Err("new-group-inherits-offset"),
                Change::DeleteOffsets(_) | Change::DeleteGroup => may_be_deleted = true,
                Change::Commit { at, transaction, .. } => {
                    match transaction.map_or(Some(true), |index| self.transactions[index].commits) {
                        None if is_done && !may_be_deleted => return Err("open-transaction-ignored"),
                        None | Some(false) => continue,
                        Some(true) => {}
                    }
                    let has_expired = now - at >= self.retention_ms;
                    if fetched == Some(position) || (fetched.is_none() && has_expired) {
                        return Ok(());
                    }
                    if is_done {
                        return Err(match fetched {
                            Some(_) => "offset-wrong",
                            None if self.had_expired_before(position, partition, now) => {
                                "expiry-deletes-newer-offset"
                            }
                            None => "offset-lost",
                        });
                    }
                }
            }
        }
        if fetched.is_none() { Ok(()) } else { Err("offset-wrong") }
    }

    /// Whether any commit for the partition before index `position` of `writes` is older than the offset retention
    /// period. If the commit at `position` was lost, this suggests that the expiry of the older commit deleted it.
    fn had_expired_before(&self, position: usize, partition: Partition, now: Millis) -> bool {
        self.writes[..position].iter().any(|write| match &write.change {
            Change::Commit { partitions, at, .. } => {
                partitions.contains(&partition) && now - at >= self.retention_ms
            }
            Change::DeleteOffsets(_) | Change::DeleteGroup => false,
        })
    }
}

fn producer(transaction: usize) -> Producer {
    Producer { id: ProducerId(transaction as i64), epoch: ProducerEpoch(0) }
}

pub(super) fn commit_without_member(
    group_id: &'static str,
    partitions: &Partitions,
    offset: usize,
    cluster: &dyn Topics,
    now: Millis,
) -> Commit {
    let committed = CommittedOffset {
        offset: Offset(offset as i64),
        leader_epoch: LeaderEpoch::NONE,
        metadata: StrBytes::default(),
        committed_at: now,
        expires_at: None,
    };
    let names = partitions.iter().filter_map(|partition| topics::named(*partition, cluster));
    Commit {
        group_id: group_id.into(),
        member_id: StrBytes::default(),
        instance_id: None,
        generation: -1,
        producer: None,
        offsets: names.map(|name| (name, committed.clone())).collect(),
    }
}
