//! Diagnoses a failure after a call that returned an error or a short count.

use super::{Cause, Mistake};
use crate::fault::Operation;
use crate::sweep::child::Exit;
use crate::sweep::job::Trial;
use crate::sweep::recording::Recording;
use crate::trace::Traced;

/// Whether the workload ended as if nothing had failed. A server that refuses one request acknowledges less.
fn is_unnoticed(trial: &Trial, recording: &Recording) -> bool {
    trial.workload == Exit::SUCCESS && trial.output_bytes >= recording.output_bytes
}

/// The calls after `call` that have its path.
fn later_calls<'a>(trial: &'a Trial, call: &'a Traced) -> impl Iterator<Item = &'a Traced> {
    let calls = trial.history.calls.iter().map(|call| &call.traced);
    calls.filter(|later| later.number > call.number && later.path == call.path)
}

pub(super) fn full_disk(trial: &Trial, hit: &Traced, recording: &Recording) -> Cause {
    let is_short =
        |call: &Traced| call.operation.writes_data() && call.bytes.is_some_and(|bytes| bytes < call.length);
    let mut from_hit =
        trial.history.calls.iter().map(|call| &call.traced).filter(|call| call.number >= hit.number);
    let refused =
        from_hit.find(|call| is_short(call) || call.error.as_deref() == Some("ENOSPC")).unwrap_or(hit);
    if !is_short(refused) {
        return failed_call(trial, refused, recording);
    }

    let written_end = refused.offset + refused.bytes.unwrap_or(0);
    let is_rest = |call: &Traced| {
        // A copy's length is cut to a limit, so its rest can end later.
        let is_copy = refused.operation == Operation::CopyFileRange;
        call.operation.writes_data()
            && call.offset == written_end
            && (is_copy || call.offset + call.length == refused.offset + refused.length)
    };
    let mut changes = later_calls(trial, refused).filter(|call| call.operation.changes()).peekable();
    let has_tried_rest = changes.peek().is_some_and(|call| is_rest(call));
    if !has_tried_rest && is_unnoticed(trial, recording) {
        return Cause::new(&refused.path, Mistake::ShortCountIgnored);
    }
    let next = changes.find(|call| call.error.is_none());
    if next.is_some_and(|next| next.operation.writes_data() && next.offset >= written_end && !is_rest(next))
        && !recording.rewrites.include(&trial.history.calls, refused)
    {
        return Cause::new(&refused.path, Mistake::PartialWriteKept);
    }
    if is_unnoticed(trial, recording) {
        return Cause::new(&refused.path, Mistake::ShortCountOrErrorIgnored);
    }
    failed_call(trial, refused, recording)
}

pub(super) fn failed_call(trial: &Trial, call: &Traced, recording: &Recording) -> Cause {
    let operation =
        if call.operation == Operation::Flush { "close".to_owned() } else { call.operation.to_string() };
    let mistake = if is_unnoticed(trial, recording) {
        Mistake::ErrorIgnored(operation)
    } else if recording.rewrites.include(&trial.history.calls, call) {
        Mistake::OverwrittenInPlace
    } else {
        Mistake::FailedCall(operation)
    };
    Cause::new(&call.path, mistake)
}

pub(super) fn failed_sync(trial: &Trial, hit: &Traced, recording: &Recording) -> Cause {
    let is_synced_again = later_calls(trial, hit).any(|call| call.operation.is_sync());
    let next = later_calls(trial, hit).find(|call| call.operation.is_sync() || call.operation.changes());
    let is_retried = next.is_some_and(|call| call.operation.is_sync());
    let is_unnoticed = is_unnoticed(trial, recording);
    let mistake = if is_retried {
        Mistake::SyncRetried
    } else if is_unnoticed {
        Mistake::SyncIgnored
    } else if recording.rewrites.include(&trial.history.calls, hit) {
        Mistake::OverwrittenInPlace
    } else if is_synced_again {
        Mistake::SyncRetried
    } else {
        Mistake::FailedSync
    };
    Cause::new(&hit.path, mistake)
}
