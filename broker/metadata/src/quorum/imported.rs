//! The first start after `plimsoll migrate import`.
//!
//! An imported snapshot counts as committed, so voters that imported different logs must never share a
//! quorum. A voter therefore takes part only once a majority has reported the same import. If a quorum exists
//! already, the voter discards its import and fetches the metadata from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::{Instant, sleep};

use super::format::records::LogId;
use super::instance::Instance;
use super::supervisor::{REPORT_INTERVAL, Supervisor};
use super::{StartError, Transport, Voter};

impl<T: Transport> Supervisor<T> {
    /// Starts Raft once a majority reports the same imported snapshot. Returns `None` if the other voters have
    /// already formed a quorum without this member.
    pub(super) async fn confirm_import(
        &self,
        own: LogId,
        members: &mut BTreeMap<u64, Voter>,
    ) -> Result<Option<Arc<Instance>>, StartError> {
        let voters = members.keys().copied().collect();
        let mut reported = Instant::now();
        *self.member.import.lock() = Some(own);

        let instance = loop {
            let poll = self.poll(members).await;
            if poll.confirms_import(own, &voters) {
                break self.start_instance(self.inspect().await?).await.map(Some);
            }
            if poll.has_passed_import(own) {
                break Ok(None);
            }
            if reported.elapsed() > REPORT_INTERVAL {
                reported = Instant::now();
                let others =
                    poll.responses.iter().map(|status| (status.id, status.last.map(|last| last.index)));
                tracing::warn!(
                    offset = own.index, others = ?others.collect::<BTreeMap<_, _>>(),
                    "waiting for a majority of the controllers to have imported the same metadata log"
                );
            }
            sleep(self.member.config.heartbeat).await;
        };

        *self.member.import.lock() = None;
        instance
    }
}
