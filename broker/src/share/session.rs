//! Share sessions: a member lists its partitions once, and then sends only changes.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use coordinator::journal::owned_text;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use wire::ids::TopicId;

use crate::memory::sessions::{CachedSession, SessionLimits};

/// The memory of a partition in a session and in its waiting fetch.
const PARTITION_BYTES: usize = 256;

/// The session epochs that open and close a session.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// A topic id and a partition index.
pub(crate) type Shared = (TopicId, i32);

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Member {
    pub(crate) group_id: StrBytes,
    pub(crate) member_id: StrBytes,
}

/// The effect of a request on its session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SessionAction {
    /// The session continues.
    Read {
        /// All partitions in the session, least recently served first.
        partitions: Vec<Shared>,
        /// The partitions that this request added to the session.
        added: HashSet<Shared>,
    },
    /// The session is closed, and the member's records in these partitions must be released.
    End(Vec<Shared>),
}

#[derive(Debug)]
struct Session {
    /// The client address of the connection that opened the session. The session ends when that connection closes.
    peer: SocketAddr,
    next_epoch: i32,
    used: Instant,
    group_id_bytes: usize,
    partitions: Vec<Shared>,
}

impl CachedSession for Session {
    fn bytes(&self) -> usize {
        self.group_id_bytes + self.partitions.len() * PARTITION_BYTES
    }

    fn used(&self) -> Instant {
        self.used
    }
}

/// All share sessions of this broker.
#[derive(Debug)]
pub(crate) struct ShareSessions {
    sessions: Mutex<HashMap<Member, Session>>,
    limits: SessionLimits,
}

impl ShareSessions {
    pub(super) fn new(limits: SessionLimits) -> Self {
        Self { sessions: Mutex::default(), limits }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Member, Session>> {
        self.sessions.lock()
    }

    /// Applies a request's session epoch and its added and forgotten partitions. A member that opens a new
    /// session keeps its acquired records, as in Kafka.
    pub(crate) fn next(
        &self,
        member: &Member,
        peer: SocketAddr,
        epoch: i32,
        added: impl Iterator<Item = Shared>,
        forgotten: &[Shared],
        now: Instant,
    ) -> Result<SessionAction, ResponseError> {
        let mut sessions = self.lock();
        if epoch == INITIAL_EPOCH {
            sessions.remove(member);
            let group_id_bytes = member.group_id.len();
            let mut session =
                Session { peer, next_epoch: 1, used: now, group_id_bytes, partitions: Vec::new() };
            let action = session.update(added, forgotten);
            if !self.limits.make_room(&mut sessions, session.bytes(), now) {
                return Err(ResponseError::ShareSessionLimitReached);
            }
            let member =
                Member { group_id: owned_text(&member.group_id), member_id: owned_text(&member.member_id) };
            sessions.insert(member, session);
            debug_assert!(sessions.len() <= self.limits.count_max, "the share sessions are bounded");
            return Ok(action);
        }
        let session = sessions.get_mut(member).ok_or(ResponseError::ShareSessionNotFound)?;
        if epoch == FINAL_EPOCH {
            let partitions = sessions.remove(member).map(|session| session.partitions);
            return Ok(SessionAction::End(partitions.unwrap_or_default()));
        }
        if epoch != session.next_epoch {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        session.used = now;
        let before_count = session.partitions.len();
        let action = session.update(added, forgotten);
        if session.partitions.len() <= before_count {
            return Ok(action);
        }

        let (member, mut session) =
            sessions.remove_entry(member).ok_or(ResponseError::ShareSessionNotFound)?;
        let fits = self.limits.make_room(&mut sessions, session.bytes(), now);
        if !fits {
            // The session stays, so that the member's records are released when it ends.
            session.partitions.truncate(before_count);
            session.partitions.shrink_to_fit();
        }
        sessions.insert(member, session);
        if fits { Ok(action) } else { Err(ResponseError::ShareSessionLimitReached) }
    }

    /// Removes the sessions of a closed connection, and returns their members and partitions.
    pub(crate) fn left(&self, peer: SocketAddr) -> Vec<(Member, Vec<Shared>)> {
        let ended = self.lock().extract_if(|_, session| session.peer == peer).collect::<Vec<_>>();
        ended.into_iter().map(|(member, session)| (member, session.partitions)).collect()
    }

    /// Moves a partition that returned records to the back of the session, so that none is starved.
    pub(crate) fn served(&self, member: &Member, partition: &Shared) {
        if let Some(session) = self.lock().get_mut(member)
            && let Some(at) = session.partitions.iter().position(|known| known == partition)
        {
            let served = session.partitions.remove(at);
            session.partitions.push(served);
        }
    }
}

impl Session {
    fn update(&mut self, named: impl Iterator<Item = Shared>, forgotten: &[Shared]) -> SessionAction {
        let mut excluded: HashSet<Shared> = forgotten.iter().copied().collect();
        self.partitions.retain(|partition| !excluded.contains(partition));

        excluded.extend(&self.partitions);
        let mut added = HashSet::new();
        self.partitions.extend(named.filter(|it| !excluded.contains(it) && added.insert(*it)));
        self.partitions.shrink_to(self.partitions.len() * 2);
        SessionAction::Read { partitions: self.partitions.clone(), added }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &'static str) -> Member {
        Member { group_id: "group".into(), member_id: id.into() }
    }

    fn peer(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn shared(partition: i32) -> Shared {
        (TopicId::default(), partition)
    }

    fn read(partitions: &[i32], added: &[i32]) -> SessionAction {
        SessionAction::Read {
            partitions: partitions.iter().copied().map(shared).collect(),
            added: added.iter().copied().map(shared).collect(),
        }
    }

    #[tokio::test]
    async fn a_session_remembers_partitions_until_it_ends() {
        let sessions = ShareSessions::new(SessionLimits { count_max: 1, bytes_max: usize::MAX });
        let one = member("one");
        let now = Instant::now();
        let next = |epoch, added: &[i32], forgotten: &[i32]| {
            let forgotten: Vec<_> = forgotten.iter().copied().map(shared).collect();
            sessions.next(&one, peer(1), epoch, added.iter().copied().map(shared), &forgotten, now)
        };
        assert_eq!(next(1, &[0], &[]), Err(ResponseError::ShareSessionNotFound));
        assert_eq!(next(0, &[0, 1], &[]), Ok(read(&[0, 1], &[0, 1])));
        sessions.served(&one, &shared(0));
        assert_eq!(next(1, &[0, 2, 2], &[]), Ok(read(&[1, 0, 2], &[2])));
        assert_eq!(next(1, &[], &[]), Err(ResponseError::InvalidShareSessionEpoch));
        assert_eq!(next(2, &[4], &[1, 2, 4]), Ok(read(&[0], &[])));
        let other = sessions.next(&member("other"), peer(2), 0, [].into_iter(), &[], now);
        assert_eq!(other, Err(ResponseError::ShareSessionLimitReached));
        assert_eq!(next(0, &[3], &[]), Ok(read(&[3], &[3])), "begun anew");
        assert_eq!(next(-1, &[], &[]), Ok(SessionAction::End(vec![shared(3)])));
        assert!(sessions.next(&member("other"), peer(2), 0, [].into_iter(), &[], now).is_ok());
        assert_eq!(sessions.left(peer(1)), []);
        assert_eq!(sessions.left(peer(2)), [(member("other"), vec![])]);
    }

    #[tokio::test]
    async fn sessions_hold_no_more_partitions_than_their_memory_allows() {
        let sessions = ShareSessions::new(SessionLimits { count_max: 100, bytes_max: 11 * PARTITION_BYTES });
        let now = Instant::now();
        let next = |id, epoch, added: std::ops::Range<i32>, now| {
            sessions.next(&member(id), peer(1), epoch, added.map(shared), &[], now).map(drop)
        };
        let refused = Err(ResponseError::ShareSessionLimitReached);
        assert_eq!(next("one", 0, 0..8, now), Ok(()));
        assert_eq!(next("two", 0, 0..3, now), refused);
        assert_eq!(next("two", 0, 0..2, now), Ok(()));
        assert_eq!(next("two", 1, 2..3, now), refused);
        assert_eq!(next("two", 2, 2..3, now + crate::memory::sessions::SESSION_IDLE_MIN * 2), Ok(()));
        assert_eq!(sessions.left(peer(1)), [(member("two"), (0..3).map(shared).collect())]);
    }
}
