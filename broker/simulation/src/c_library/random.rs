//! Randomness. It seeds `rand`, Tokio's choices and the order of every `HashMap`, on the main thread too.

use std::sync::{Mutex, OnceLock};

use super::arguments::Pointer;
use crate::random::Random;

static RANDOM: OnceLock<Mutex<Random>> = OnceLock::new();

/// Makes all later randomness of this process follow from `seed`.
pub(crate) fn seed_randomness(seed: u64) {
    RANDOM.get_or_init(|| Mutex::new(Random::new(seed)));
}

/// Fills `bytes` if randomness has been seeded, and returns whether it has.
pub(super) fn fill(bytes: &mut [u8]) -> bool {
    RANDOM.get().map(|random| random.lock().expect("filling does not panic").fill(bytes)).is_some()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(bytes: Pointer<u8>, length: usize, flags: u32) -> isize {
    if fill(bytes.slice_mut(length)) {
        return length as isize;
    }
    let real = real!(getrandom: fn(Pointer<u8>, usize, u32) -> isize);
    // SAFETY: the arguments are those of a caller of the real function.
    unsafe { real(bytes, length, flags) }
}
