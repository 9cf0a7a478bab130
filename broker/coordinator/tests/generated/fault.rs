//! The invariant violations found during a test run.

/// A broken guarantee.
#[derive(Debug)]
pub(super) struct Fault {
    /// The kind of fault, as `ci/known-failures.txt` names it.
    pub(super) name: String,
    pub(super) detail: String,
}

/// The first fault of each kind. A run continues after a fault, so that a known one hides no other.
#[derive(Debug, Default)]
pub(super) struct Faults(pub(super) Vec<Fault>);

/// A fault was reported after which the run cannot continue.
#[derive(Debug)]
pub(super) struct Aborted;

impl Faults {
    pub(super) fn report(&mut self, name: &str, detail: String) {
        if self.0.iter().all(|fault| fault.name != name) {
            self.0.push(Fault { name: name.to_owned(), detail });
        }
    }
}
