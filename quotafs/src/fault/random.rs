//! Seeded random numbers.
//!
//! Each draw is a pure function of the seed and an index, so a rule's draws depend neither on other rules nor
//! on thread scheduling.

/// Returns the random number at index `number` of the sequence for `seed`, using SplitMix64 (Steele, Lea and Flood,
/// 2014).
pub(crate) fn draw(seed: u64, number: u64) -> u64 {
    let mut bits = seed.wrapping_add(number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// Like [`draw`], but scales the random number to the range `0.0..1.0`.
pub(crate) fn fraction(seed: u64, number: u64) -> f64 {
    (draw(seed, number) >> 11) as f64 / (1_u64 << 53) as f64
}

/// Derives a seed from a name, using FNV-1a.
pub(crate) fn seed_of(seed: u64, name: &str) -> u64 {
    name.bytes()
        .fold(draw(seed, 0), |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
}
