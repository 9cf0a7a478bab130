//! The invariant violations found during a test run.

/// A violation of one of the invariants that the test checks.
#[derive(Debug)]
pub(super) struct Fault {
    /// The kind of fault, as `ci/known-failures.txt` names it.
    pub(super) name: String,
    pub(super) detail: String,
}

/// The first invariant violation of each kind. A run continues after a violation, so that a known failure does not
/// hide a new one.
#[derive(Debug, Default)]
pub(super) struct Faults(pub(super) Vec<Fault>);

/// The error that ends a run early, after an invariant violation that makes it impossible to continue.
#[derive(Debug)]
pub(super) struct Aborted;

impl Faults {
    pub(super) fn report(&mut self, name: &str, detail: String) {
        if self.0.iter().all(|fault| fault.name != name) {
            self.0.push(Fault { name: name.to_owned(), detail });
        }
    }
}
