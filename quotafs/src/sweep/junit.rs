//! A report as JUnit XML.

use std::collections::BTreeMap;

use super::{Outcome, PointResult, Report};
use crate::junit::{Suite, Verdict};

impl Report {
    /// Renders the report as JUnit XML, with one test case for each injected fault.
    pub fn junit(&self) -> String {
        let mut failures = BTreeMap::<_, Vec<_>>::new();
        for failure in &self.failures {
            for point in &failure.points {
                failures.entry(point).or_default().push(failure);
            }
        }

        let mut suite = Suite::new("quotafs sweep");
        for PointResult { point, call, outcome } in &self.points {
            let class = format!("quotafs.{}", point.fault());
            let name = format!("{point} {}", call.as_deref().unwrap_or_default());
            let mut add = |verdict: Verdict<'_>| suite.add(&class, name.trim_end(), None, verdict);
            match (failures.get(point), outcome) {
                (Some(failures), _) => {
                    let causes: Vec<_> = failures.iter().map(|failure| failure.cause.as_str()).collect();
                    let details: String = failures.iter().map(ToString::to_string).collect();
                    add(Verdict::Failed { message: &causes.join("; "), details: &details });
                }
                (None, Outcome::NotReached) => add(Verdict::Skipped("the workload did not make this call")),
                (None, _) => add(Verdict::Passed),
            }
        }
        if self.interrupted || self.is_inconclusive() {
            let message = if self.interrupted { "interrupted" } else { "most points were not reached" };
            suite.add("quotafs", "sweep", None, Verdict::Error(message));
        }
        suite.to_xml(self.seconds, &[self.warnings.as_slice(), &self.notes].concat().join("\n"))
    }
}
