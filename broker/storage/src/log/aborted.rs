//! Aborted transactions, derived from the batches. `.txnindex` has no checksum and is optional, so neither
//! damage to it nor its loss can be seen in the file. A segment from before the last start is read once, on
//! first use.

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind};
use std::ops::ControlFlow;

use wire::ids::Offset;

use super::replay::State;
use super::segment_view::{SegmentView, Verified};
use super::transaction_index::AbortedTransaction;
use super::view::Shared;
use crate::FileError;

/// The aborted transactions that have records from `from` up to `upto`.
pub(super) fn between(
    shared: &Shared,
    from: Offset,
    upto: Offset,
) -> Result<Vec<AbortedTransaction>, FileError> {
    let (mut aborted, mut state) = (Vec::new(), None);
    let segments = shared.read().segments_from(from);
    for mut segment in segments {
        if segment.transactions.is_known_from(from.max(segment.base_offset)) {
            state = None;
        } else if let Some(view) = shared.views_from(segment.base_offset).next() {
            state = derive(shared, &view, state, |_| ControlFlow::Continue(()))?;
            segment = view.segment;
            if !segment.transactions.is_known_from(segment.base_offset) {
                // An incomplete list would expose aborted records. The reader retries.
                let changed = Error::new(ErrorKind::NotFound, "it was truncated or moved meanwhile");
                return Err(FileError::of("read", &segment.log.path())(changed));
            }
        }
        if segment.transactions.collect(from, upto, &mut aborted) {
            break;
        }
    }
    Ok(aborted)
}

/// Reads a whole segment and caches its aborted transactions. Takes the state at its start if the caller has
/// it, and returns the state at its end unless `observer` stops it.
pub(super) fn derive(
    shared: &Shared,
    view: &SegmentView,
    state: Option<State>,
    mut observer: impl FnMut(&Verified) -> ControlFlow<()>,
) -> Result<Option<State>, FileError> {
    let segment = &view.segment;
    let snapshot = State::load(segment.log.folder(), segment.base_offset)?;
    let mut state = snapshot.or(state).map_or_else(|| state_at(shared, segment.base_offset), Ok)?;
    let (mut aborted, mut is_damaged) = (Vec::new(), false);
    let stopped = view.visit(shared, segment.base_offset, |verified| {
        match &verified {
            Ok((_, batch)) => aborted.extend(state.add(batch)),
            Err(_) => is_damaged = true,
        }
        Ok::<_, FileError>(observer(&verified))
    })?;
    if stopped.is_some() {
        return Ok(None);
    }
    if is_damaged {
        aborted = merge(aborted, segment.transactions.read_file()?);
    }
    let end = view.bounds.offsets.end;
    let open = state.producers.iter().filter_map(|(_, producer)| producer.transaction_start);
    let stable = open.min().unwrap_or(end);
    segment.transactions.learn(aborted, end, stable, || !view.is_truncated(&shared.read()));
    Ok(Some(state))
}

/// Completes the entries of a damaged segment from its index file, the only witness of markers in the damage.
pub(super) fn merge(
    derived: Vec<AbortedTransaction>,
    stored: Vec<AbortedTransaction>,
) -> Vec<AbortedTransaction> {
    let all: BTreeMap<_, _> =
        derived.into_iter().chain(stored).map(|entry| (entry.last_offset, entry)).collect();
    all.into_values().collect()
}

/// The state before `offset`, from the nearest snapshot at the start of a segment.
pub(super) fn state_at(shared: &Shared, offset: Offset) -> Result<State, FileError> {
    let segments: Vec<_> = shared.read().segments().filter(|it| it.base_offset <= offset).cloned().collect();
    let mut snapshots = segments.iter().rev().map(|it| State::load(it.log.folder(), it.base_offset));
    let mut state = snapshots.find_map(Result::transpose).transpose()?.unwrap_or_default();
    let from = state.snapshot.unwrap_or(Offset(0));
    for view in shared.views_from(from).take_while(|view| view.segment.base_offset < offset) {
        view.visit(shared, from, |verified| {
            if let Ok((_, batch)) = verified {
                if batch.header.base_offset >= offset {
                    return Ok(ControlFlow::Break(()));
                }
                state.add(&batch);
            }
            Ok::<_, FileError>(ControlFlow::Continue(()))
        })?;
    }
    Ok(state)
}
