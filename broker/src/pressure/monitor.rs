//! Tracks log directory usage from the storage layer's cached figures, logs warnings, and steers replica
//! placement.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use metadata::pressure::Level;
use storage::{DirectoryStatus, LogManager, State, Steering};
use wire::ids::DirectoryId;

use super::Pressure;
use super::advice::usage::Freed;
use super::deletable::missing;
use super::inodes::InodeHistory;
use super::report::DirectoryPressure;
use super::trend::{TopicBytes, Trend, Usage};
use super::watermarks::Watermarks;
use crate::config::PressureConfig;

/// The monitoring interval. It matches how often the storage layer measures free space.
const INTERVAL: Duration = Duration::from_millis(500);
/// The interval between repeated warnings that a directory will soon be full.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The state of one directory between measurements.
#[derive(Debug, Default)]
struct History {
    level: Level,
    trend: Trend,
    inodes: InodeHistory,
    was_short_of_inodes: bool,
    warned_at: Option<Instant>,
}

impl Pressure {
    pub(super) async fn monitor(&self) {
        let mut histories = HashMap::<DirectoryId, History>::new();
        // The settings arrive just before the first client, which needs a measurement.
        self.configured.notified().await;
        loop {
            if let Some(config) = self.config() {
                self.measure(&config, &mut histories);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn measure(&self, config: &PressureConfig, histories: &mut HashMap<DirectoryId, History>) {
        let mut by_directory = None;
        let mut directories = Vec::new();
        for status in self.logs.directories() {
            let is_usable = matches!(status.state, State::Online | State::Saturated) && !status.stalled;
            let Some(id) = status.id.filter(|_| is_usable) else { continue };
            let topic_bytes = || {
                by_directory.get_or_insert_with(|| topic_bytes(&self.logs)).remove(&id).unwrap_or_default()
            };
            self.observe_relief(id, &status);
            let directory =
                histories.entry(id).or_default().observe(config, &self.logs, id, status, topic_bytes);
            if directory.is_short() {
                self.reliefs.lock().entry(id).or_default().observe_shortage();
            } else {
                self.reliefs.lock().entry(id).or_default().observe_room();
            }
            self.logs.set_watermark_bytes(id, directory.watermarks.low_free_bytes);
            directories.push(directory);
        }
        let image = self.image();
        let reserved = self.reserve_space(config, &image, &mut directories);
        let short = directories.iter().filter(|directory| directory.level > Level::Normal);
        let avoided = short.map(|directory| (directory.id, directory.level as u8)).collect();
        self.logs.steer(Steering { avoided, reserved });
        self.update_throttle(config, &image, &directories);
        self.directories.send_replace(directories);
    }
}

fn topic_bytes(logs: &LogManager) -> HashMap<DirectoryId, TopicBytes> {
    let mut by_directory = HashMap::<DirectoryId, TopicBytes>::new();
    for log in logs.partitions() {
        let topics = by_directory.entry(log.directory()).or_default();
        *topics.entry(log.topic_partition().topic.clone()).or_default() += log.size_bytes();
    }
    by_directory
}

impl History {
    fn observe(
        &mut self,
        config: &PressureConfig,
        logs: &LogManager,
        id: DirectoryId,
        status: DirectoryStatus,
        topic_bytes: impl FnOnce() -> TopicBytes,
    ) -> DirectoryPressure {
        let DirectoryStatus { total_bytes, usable_bytes, ballast_bytes, .. } = status;
        let now = Instant::now();
        let is_saturated = status.state == State::Saturated;

        // Exclude the blocks reserved for root, so that the used fraction matches what `df` shows.
        let privileged_bytes = logs.privileged_bytes(id);
        let watermarks = Watermarks::new(config, total_bytes.saturating_sub(privileged_bytes));
        // Treat a saturated (full) directory as having no free space. The space gained by deleting its ballast file
        // is a reserve that must not be used for new records.
        let level = watermarks.level(self.level, if is_saturated { 0 } else { usable_bytes });

        // Exclude the ballast file, so that deleting and recreating it does not affect the growth forecast.
        let used_bytes = total_bytes.saturating_sub(usable_bytes).saturating_sub(ballast_bytes);
        let window = Duration::from_millis(config.fill_window_ms.unsigned_abs());
        let mut forecast =
            self.trend.observe(Usage { at: now, used_bytes, usable_bytes }, window, topic_bytes);
        if is_saturated {
            forecast.seconds_to_full = Some(0);
        }

        let warning = Duration::from_millis(config.fill_warning_ms.unsigned_abs());
        let inodes = logs.inodes(id).map(|inodes| self.inodes.observe(config, inodes, is_saturated, now));
        let is_soon = |left: Option<u64>| left.is_some_and(|left| Duration::from_secs(left) < warning);
        let are_bytes_full_soon = is_soon(forecast.seconds_to_full);

        let exit_bytes = if level >= Level::High { watermarks.exit_bytes(Level::High) } else { 0 };
        let wanted_bytes = if is_saturated { exit_bytes + logs.return_bytes(id) } else { exit_bytes };
        let has_room_to_return = is_saturated && missing(logs, id, &status) == Freed::default();

        let directory = DirectoryPressure {
            path: status.path,
            id,
            is_saturated,
            is_cordoned: status.cordoned.unwrap_or_default(),
            total_bytes,
            usable_bytes,
            files_bytes: used_bytes.saturating_sub(privileged_bytes),
            inodes,
            level: inodes.map_or(level, |inodes| level.max(inodes.watermark_level)),
            watermarks,
            excess_bytes: wanted_bytes.saturating_sub(usable_bytes),
            has_room_to_return,
            forecast,
            is_full_soon: are_bytes_full_soon || is_soon(inodes.and_then(|inodes| inodes.seconds_to_full)),
            ..DirectoryPressure::default()
        };

        // Log nothing for a saturated directory, because the storage layer already does.
        if !is_saturated {
            log_level_change(self.level, level, &directory);
            self.warn_if_short_of_inodes(&directory);
        }
        if !is_saturated && are_bytes_full_soon {
            self.warn_of_forecast(&directory, now);
        }
        self.level = level;
        directory
    }

    fn warn_if_short_of_inodes(&mut self, directory: &DirectoryPressure) {
        let was_short = std::mem::replace(&mut self.was_short_of_inodes, directory.is_short_of_inodes());
        if let Some(inodes) = directory.inodes.filter(|inodes| inodes.is_short && !was_short) {
            tracing::warn!(
                path = %directory.path.display(), free_inodes = inodes.free, total_inodes = inodes.total,
                "log directory is running out of inodes; `plimsoll log-dirs --advise` lists ways to free some"
            );
        }
    }

    fn warn_of_forecast(&mut self, directory: &DirectoryPressure, now: Instant) {
        let Some(left) = directory.forecast.seconds_to_full.map(Duration::from_secs) else { return };
        if self.warned_at.is_some_and(|at| now - at < WARNING_INTERVAL) {
            return;
        }
        self.warned_at = Some(now);
        let topics: Vec<_> = directory.forecast.growing_topics.iter().map(|it| it.topic.as_str()).collect();
        tracing::warn!(
            path = %directory.path.display(), usable_bytes = directory.usable_bytes,
            fill_bytes_per_second = directory.forecast.fill_bytes_per_second,
            time_to_full = %humantime::format_duration(left), fastest_growing_topics = topics.join(", "),
            "log directory will be full soon at its current fill rate; `plimsoll log-dirs --advise` lists ways to \
             free space"
        );
    }
}

fn log_level_change(previous: Level, level: Level, directory: &DirectoryPressure) {
    let path = directory.path.display();
    let usable_bytes = directory.usable_bytes;
    if level > previous {
        tracing::warn!(
            %path, usable_bytes, watermark_free_bytes = directory.watermarks.entry_bytes(level),
            "log directory has passed its {} watermark; `plimsoll log-dirs --advise` lists ways to free space",
            level.name()
        );
    } else if level < previous {
        tracing::info!(%path, usable_bytes, "log directory is below its {} watermark again", previous.name());
    }
}
