//! JUnit's XML, which CI systems read.
//!
//! ```
//! use quotafs::junit::{Suite, Verdict};
//!
//! let mut suite = Suite::new("disks");
//! suite.add("full", "append", None, Verdict::Skipped("needs <root>"));
//! assert!(suite.to_xml(0.5, "").contains(r#"<skipped message="needs &lt;root&gt;"/>"#));
//! ```

/// The test cases of one run.
#[derive(Debug, Default)]
pub struct Suite {
    name: String,
    /// The XML of each test case.
    cases: Vec<String>,
    failures: usize,
    errors: usize,
    skipped: usize,
}

/// How a test case ended.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Verdict<'a> {
    /// It passed.
    Passed,
    /// It failed.
    Failed {
        /// The reason in one line.
        message: &'a str,
        /// The full reason.
        details: &'a str,
    },
    /// It did not run, for this reason.
    Skipped(&'a str),
    /// It ended without a result, for this reason.
    Error(&'a str),
}

impl Suite {
    /// Creates a suite without test cases.
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Adds a test case, with its duration if that is known.
    pub fn add(&mut self, class: &str, name: &str, seconds: Option<f64>, verdict: Verdict<'_>) {
        let body = match verdict {
            Verdict::Passed => String::new(),
            Verdict::Failed { message, details } => {
                self.failures += 1;
                format!("<failure message=\"{}\">{}</failure>", escape(message), escape(details))
            }
            Verdict::Skipped(message) => {
                self.skipped += 1;
                format!("<skipped message=\"{}\"/>", escape(message))
            }
            Verdict::Error(message) => {
                self.errors += 1;
                format!("<error message=\"{}\"/>", escape(message))
            }
        };
        let (class, name) = (escape(class), escape(name));
        let time = seconds.map_or_else(String::new, |seconds| format!(" time=\"{seconds:.3}\""));
        self.cases.push(format!("<testcase classname=\"{class}\" name=\"{name}\"{time}>{body}</testcase>\n"));
    }

    /// Renders the document, with the duration and the output of the whole run.
    pub fn to_xml(&self, seconds: f64, output: &str) -> String {
        let Self { name, cases, failures, errors, skipped } = self;
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n<testsuite name=\"{}\" tests=\"{}\" \
             failures=\"{failures}\" errors=\"{errors}\" skipped=\"{skipped}\" time=\"{seconds:.3}\">\n\
             {}<system-out>{}</system-out>\n</testsuite>\n</testsuites>\n",
            escape(name),
            cases.len(),
            cases.concat(),
            escape(output),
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
