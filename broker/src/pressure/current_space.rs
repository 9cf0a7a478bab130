//! Measures the log directories on request, for a command that looks for the target of a move.

use futures::future::join_all;

use super::Pressure;
use super::report::PressureReport;

impl Pressure {
    /// Returns the [report](Self::report) with the free space of this moment, the deleted logs and the directories that
    /// share a filesystem. A directory that stalls or fails before it is measured has no free space.
    pub(crate) async fn report_with_current_space(&self) -> PressureReport {
        let mut report = self.report();
        let measures = report.directories.iter_mut().map(async |directory| {
            // In this order, a log that is removed meanwhile counts twice instead of not at all.
            directory.deleted_log_bytes = self.logs.deleted_log_bytes(directory.id).await.unwrap_or(0);
            directory.usable_bytes = self.logs.measure_usable_bytes(directory.id).await.unwrap_or(0);
            // The directory may have filled since the last sample, and released its ballast.
            directory.is_saturated |= !self.logs.is_online_or_returning(directory.id);
        });
        join_all(measures).await;

        // A disk that hangs counts as stalled by now, so the comparisons leave it out instead of waiting for it.
        let paths: Vec<_> = report.directories.iter().map(|it| (it.id, it.path.clone())).collect();
        for directory in report.directories.iter_mut().filter(|it| it.usable_bytes > 0) {
            let sharers = self.logs.directories_sharing_space(directory.id).await.unwrap_or_default();
            let sharers = paths.iter().filter(|(id, _)| sharers.contains(id));
            directory.sharers = sharers.map(|(_, path)| path.clone()).collect();
        }
        report
    }
}
