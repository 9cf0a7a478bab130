//! Parses the acknowledgement batches of requests.

use coordinator::share::{AcknowledgeType, Acknowledgement};
use kafka_protocol::ResponseError;
use wire::ids::Offset;

/// An acknowledgement batch from a request: an offset range with either one acknowledge type, or one per offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GivenBatch {
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) types: Vec<i8>,
}

/// Parses acknowledgement batches, which must be in ascending order and must not overlap.
pub(super) fn acknowledgements(batches: &[GivenBatch]) -> Result<Vec<Acknowledgement>, ResponseError> {
    let mut acknowledgements = Vec::<Acknowledgement>::new();
    let mut next = 0;
    for GivenBatch { first, last, types } in batches {
        let count = last.checked_sub(*first).filter(|_| *first >= next && first <= last);
        let count = count.ok_or(ResponseError::InvalidRequest)?.saturating_add(1);
        next = last.saturating_add(1);
        if let [one] = types.as_slice() {
            let first = Offset(*first);
            let last = Offset(*last);
            acknowledgements.push(Acknowledgement { first, last, verdict: verdict(*one)? });
            continue;
        }
        if i64::try_from(types.len()) != Ok(count) {
            return Err(ResponseError::InvalidRequest);
        }
        for (at, each) in (*first..).map(Offset).zip(types) {
            let verdict = verdict(*each)?;
            match acknowledgements.last_mut() {
                Some(last) if last.verdict == verdict && last.last.plus(1) == at => last.last = at,
                _ => acknowledgements.push(Acknowledgement { first: at, last: at, verdict }),
            }
        }
    }
    Ok(acknowledgements)
}

fn verdict(number: i8) -> Result<AcknowledgeType, ResponseError> {
    match number {
        // Treat type 0 (Gap: no record at this offset, as after compaction) like Reject.
        0 => Ok(AcknowledgeType::Reject),
        1 => Ok(AcknowledgeType::Accept),
        2 => Ok(AcknowledgeType::Release),
        3 => Ok(AcknowledgeType::Reject),
        4 => Ok(AcknowledgeType::Renew),
        _ => Err(ResponseError::InvalidRequest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(batches: &[(i64, i64, &[i8])]) -> Result<Vec<(i64, i64, AcknowledgeType)>, ResponseError> {
        let batch = |(first, last, types): &(i64, i64, &[i8])| GivenBatch {
            first: *first,
            last: *last,
            types: types.to_vec(),
        };
        let read = acknowledgements(&batches.iter().map(batch).collect::<Vec<_>>())?;
        Ok(read.iter().map(|given| (given.first.0, given.last.0, given.verdict)).collect())
    }

    #[test]
    fn one_type_stands_for_all_and_many_for_each() {
        use AcknowledgeType::{Accept, Reject, Release};
        assert_eq!(read(&[(3, 9, &[1])]), Ok(vec![(3, 9, Accept)]));
        let mixed = read(&[(3, 6, &[1, 1, 2, 0]), (7, 7, &[3])]);
        assert_eq!(mixed, Ok(vec![(3, 4, Accept), (5, 5, Release), (6, 6, Reject), (7, 7, Reject)]));
        let wrong: [&[(i64, i64, &[i8])]; 6] = [
            &[(3, 2, &[1])],
            &[(3, 6, &[1, 1])],
            &[(3, 6, &[])],
            &[(3, 3, &[5])],
            &[(3, 6, &[1]), (6, 7, &[1])],
            &[(i64::MIN, i64::MAX, &[1])],
        ];
        for batches in wrong {
            assert_eq!(read(batches), Err(ResponseError::InvalidRequest), "{batches:?}");
        }
    }
}
