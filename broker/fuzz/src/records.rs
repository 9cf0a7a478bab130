//! Fuzzes metadata and coordinator records. An input is a one-byte key length, the key, and the value.

use wire::records::group::{GroupRecord, ObsoleteGroupRecord};
use wire::records::metadata::MetadataRecord;
use wire::records::share_state::ShareStateRecord;
use wire::records::streams_group::StreamsGroupRecord;
use wire::records::transaction::TransactionRecord;

/// Returns seed inputs for each record type and version. Each is a valid header followed by bytes that are all 0 or
/// all 1, so that every length field decodes as a small number.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (kind, version, filler) in
        (0..40).flat_map(|kind| (0..5).flat_map(move |version| [0, 1].map(|filler| (kind, version, filler))))
    {
        seeds.push([&[0, 1, kind, version], &[filler; 120][..]].concat());
        seeds.push([&[40, 0, kind], &[0; 38][..], &[0, version], &[filler; 120]].concat());
    }
    seeds
}

/// Checks that any record that decodes successfully survives an encode and decode round trip.
pub fn run(input: &[u8]) {
    let split = input.split_first().and_then(|(length, rest)| rest.split_at_checked(usize::from(*length)));
    let Some((key, value)) = split else { return };
    if let Ok(record) = MetadataRecord::decode(value) {
        let encoded = record.encode();
        assert_eq!(MetadataRecord::decode(&encoded).unwrap().encode(), encoded);
    }
    macro_rules! check {
        ($($record:ident)*) => {$(
            if let Ok(Some(record)) = $record::decode(key, Some(value).filter(|value| !value.is_empty())) {
                let (key, value) = record.encode();
                assert_eq!($record::decode(&key, value.as_deref()).unwrap().unwrap().encode(), (key, value));
            }
        )*};
    }
    check!(GroupRecord ObsoleteGroupRecord ShareStateRecord StreamsGroupRecord TransactionRecord);
}
