//! Parses the part of a request's header that all versions share.

pub(super) struct Header<'a> {
    pub(super) key: i16,
    pub(super) version: i16,
    pub(super) correlation_id: [u8; 4],
    /// Empty if it is null or not UTF-8.
    pub(super) client_id: &'a str,
    /// The header's tagged fields, if this version has them, and the request's body.
    pub(super) rest: &'a [u8],
}

impl<'a> Header<'a> {
    pub(super) fn parse(frame: &'a [u8]) -> Option<Self> {
        let (key, rest) = frame.split_first_chunk()?;
        let (version, rest) = rest.split_first_chunk()?;
        let (correlation_id, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (client_id, rest) =
            rest.split_at_checked(usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0))?;
        Some(Self {
            key: i16::from_be_bytes(*key),
            version: i16::from_be_bytes(*version),
            correlation_id: *correlation_id,
            client_id: str::from_utf8(client_id).unwrap_or_default(),
            rest,
        })
    }
}
