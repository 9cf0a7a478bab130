//! Maps a group id or transactional id to its coordinator partition.

/// The partition of `id` among `partitions`. As in Kafka, it is derived from Java's `String.hashCode`.
#[must_use]
pub fn partition_of(id: &str, partitions: i32) -> i32 {
    let hash = id.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_hashed_as_java_does() {
        assert_eq!(partition_of("hello", i32::MAX), 99_162_322);
        assert_eq!(partition_of("console-consumer-1", 50), partition_of("console-consumer-1", 50));
        // This string's Java hash code is `i32::MIN`, whose absolute value overflows.
        assert_eq!(partition_of("polygenelubricants", 50), 0);
        assert_eq!(partition_of("", 50), 0);
    }
}
