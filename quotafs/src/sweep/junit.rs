//! A report as JUnit XML.

use std::collections::BTreeMap;

use super::{Outcome, PointResult, Report};

impl Report {
    /// Renders the report as JUnit XML, with one test case for each injected fault.
    pub fn junit(&self) -> String {
        let mut failures = BTreeMap::<_, Vec<_>>::new();
        for failure in &self.failures {
            for point in &failure.points {
                failures.entry(point).or_default().push(failure);
            }
        }

        let case = |PointResult { point, call, outcome }: &PointResult| {
            let name = escape(format!("{point} {}", call.as_deref().unwrap_or_default()).trim_end());
            let body = match (failures.get(point), outcome) {
                (Some(failures), _) => {
                    let causes: Vec<_> = failures.iter().map(|failure| failure.cause.as_str()).collect();
                    let text: String = failures.iter().map(ToString::to_string).collect();
                    format!("<failure message=\"{}\">{}</failure>", escape(&causes.join("; ")), escape(&text))
                }
                (None, Outcome::NotReached) => {
                    "<skipped message=\"the workload did not make this call\"/>".to_owned()
                }
                (None, _) => String::new(),
            };
            format!("<testcase classname=\"quotafs.{}\" name=\"{name}\">{body}</testcase>\n", point.fault())
        };

        let mut cases: String = self.points.iter().map(case).collect();
        let has_error = self.interrupted || self.is_inconclusive();
        if has_error {
            let message = if self.interrupted { "interrupted" } else { "no call got its fault" };
            cases += &format!(
                "<testcase classname=\"quotafs\" name=\"sweep\"><error message=\"{message}\"/></testcase>\n"
            );
        }

        let errors = usize::from(has_error);
        let failed = self.count(Outcome::Failed);
        let skipped = self.count(Outcome::NotReached);
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n<testsuite name=\"quotafs sweep\" \
             tests=\"{}\" failures=\"{failed}\" errors=\"{errors}\" skipped=\"{skipped}\" time=\"{:.3}\">\n\
             {cases}<system-out>{}</system-out>\n</testsuite>\n</testsuites>\n",
            self.points.len() + errors,
            self.seconds,
            escape(&[self.warnings.as_slice(), &self.notes].concat().join("\n")),
        )
    }
}

/// Escapes text for XML. Characters that XML 1.0 cannot represent, such as most control characters, become U+FFFD.
fn escape(text: &str) -> String {
    let is_invalid = |found: char| {
        found.is_control() && !matches!(found, '\n' | '\t') || matches!(found, '\u{fffe}' | '\u{ffff}')
    };
    let text = text.replace(is_invalid, "\u{fffd}");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
