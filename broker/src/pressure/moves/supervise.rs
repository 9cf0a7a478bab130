//! Monitors this broker's automatic replica move, and carries out its next step.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use metadata::pressure::PlannedMove;
use metadata::{Holds, Movement, PartitionImage};
use storage::Pace;
use wire::ids::{DirectoryId, TopicPartition};

use super::step::{Conditions, Progress, Step};
use super::{Leaving, Mover};
use crate::config::PressureConfig;
use crate::lifecycle::BrokerConnection;
use crate::pressure::Pressure;
use crate::pressure::publish::ChangeError;

/// The time for which a move waits for its target to confirm the reservation.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before proposing another move after one was cancelled, because the cause of the cancellation probably
/// still applies.
const CANCEL_PAUSE: Duration = Duration::from_secs(30);
/// The time allowed, after `file.delete.delay.ms`, for a moved replica's space to show up as free.
const REMOVAL_TIME: Duration = Duration::from_secs(3);

/// The in-memory state of this broker's current replica move, in addition to the plan stored in the metadata.
pub(super) struct Supervised {
    planned: PlannedMove,
    has_begun: bool,
    confirmed_at: Instant,
    connection: BrokerConnection,
    /// The source replica's directory, size and `file.delete.delay.ms`, as last seen before the move completed.
    source: Option<(DirectoryId, u64, Duration)>,
}

impl Mover<'_> {
    pub(super) async fn supervise(
        &mut self,
        config: &PressureConfig,
        planned: PlannedMove,
    ) -> Result<(), ChangeError> {
        let pressure = self.pressure;
        let image = self.pressure.image();
        let topic = image.topic_by_id(planned.topic_id);
        let Some((topic, partition)) = topic.zip(image.partition(planned.topic_id, planned.partition)) else {
            return pressure.publish(PlannedMove::KEY, None).await;
        };

        let name = TopicPartition { topic: topic.name.clone(), partition: planned.partition };
        let current = self.current.take().filter(|current| current.planned == planned);
        let current = self.current.insert(current.unwrap_or_else(|| Supervised::new(planned)));
        let conditions = current.observe(pressure, config, &name, partition).await;

        let broker = planned.broker;
        let directory = planned.directory;
        match conditions.next_step() {
            Step::Wait => Ok(()),
            Step::Begin => {
                tracing::info!(partition = %name, %broker, %directory, "moving a replica out of a filling directory");
                current.has_begun = true;
                pressure.begin(&name, planned, pace(config)).await
            }
            Step::Complete => {
                self.leaving.extend(current.source.take().map(|(directory, bytes, delay)| Leaving {
                    directory,
                    bytes,
                    removed_at: Instant::now() + delay + REMOVAL_TIME,
                }));
                self.not_before = Instant::now() + REMOVAL_TIME;
                pressure.publish(PlannedMove::KEY, None).await?;
                tracing::info!(partition = %name, %broker, %directory, "moved a replica out of a filling directory");
                pressure.counters.completed_moves.fetch_add(1, Ordering::Relaxed);
                Ok(())
            }
            Step::Cancel(reason) => {
                if conditions.progress == Progress::Running {
                    pressure.cancel(&name, planned).await?;
                }
                pressure.publish(PlannedMove::KEY, None).await?;
                tracing::warn!(partition = %name, %broker, %directory, reason, "cancelled an automatic move");
                pressure.counters.cancelled_moves.fetch_add(1, Ordering::Relaxed);
                self.not_before = Instant::now() + CANCEL_PAUSE;
                Ok(())
            }
        }
    }
}

impl Supervised {
    fn new(planned: PlannedMove) -> Self {
        Self {
            planned,
            has_begun: false,
            confirmed_at: Instant::now(),
            connection: BrokerConnection::default(),
            source: None,
        }
    }

    /// Collects the inputs for the move's next step, and updates the rate limit of a move between log directories.
    async fn observe(
        &mut self,
        pressure: &Pressure,
        config: &PressureConfig,
        name: &TopicPartition,
        partition: &PartitionImage,
    ) -> Conditions {
        let me = pressure.node_id;
        let target = self.planned.broker;
        let report = pressure.report_of(target, &mut self.connection).await;
        let directory =
            report.iter().flat_map(|report| &report.directories).find(|it| it.id == self.planned.directory);
        let is_reserved = directory.map(|directory| directory.incoming.contains(&name.to_string()));
        if is_reserved == Some(true) {
            self.confirmed_at = Instant::now();
        }

        let holds = Holds::of(&pressure.image());
        let now = SystemTime::now();
        let is_paused = holds.has(Movement::Reassignment, now);
        let is_running = if target == me {
            pressure.logs.pace_relocation(name, if is_paused { Pace::Paused } else { pace(config) })
        } else {
            partition.adding == [target] && partition.removing == [me]
        };

        let log = pressure.logs.get(name).filter(|log| log.directory() != self.planned.directory);
        let has_left = if target == me { log.is_none() } else { !partition.replicas.contains(&me) };
        if let Some(log) = log {
            let delay_ms = log.config().map_or(0, |config| config.file_delete_delay_ms).min(i32::MAX.into());
            self.source =
                Some((log.directory(), log.size_bytes(), Duration::from_millis(delay_ms.unsigned_abs())));
        }

        self.has_begun |= is_running;
        let is_superseded =
            partition.is_reassigning() || (target != me && partition.replicas.contains(&target));
        let progress = match (has_left, is_running) {
            (true, _) => Progress::Arrived,
            (false, true) => Progress::Running,
            (false, false) if self.has_begun || is_superseded => Progress::Ended,
            (false, false) => Progress::NotBegun,
        };

        Conditions {
            progress,
            is_enabled: config.move_scope == "cluster" || (config.move_scope == "broker" && target == me),
            is_held: is_paused || holds.keeps_from(target, now),
            is_reserved,
            is_overdue: self.confirmed_at.elapsed() > RESERVATION_TIMEOUT,
        }
    }
}

const fn pace(config: &PressureConfig) -> Pace {
    Pace::Limited(config.move_bytes_per_second.unsigned_abs())
}
