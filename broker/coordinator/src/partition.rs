//! Which partition keeps what belongs to a group or a transactional id.

/// The partition of `id` in a topic of `partitions`. Every broker and tool of Kafka computes it so: by the
/// hash that Java has for strings.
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
        // Its hash is the smallest integer, which has no absolute value.
        assert_eq!(partition_of("polygenelubricants", 50), 0);
        assert_eq!(partition_of("", 50), 0);
    }
}
