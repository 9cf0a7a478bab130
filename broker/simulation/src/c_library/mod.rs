//! Replaces functions of the C library, so that the broker's own code runs on the simulated operating system.
//!
//! The linker prefers these definitions to the library's. On the simulator's own threads they call the real function.
//! A call that is not replaced cannot reach the real system, because [`forbid_real_system_calls`] ends the run.
#![expect(
    suspicious_runtime_symbol_definitions,
    reason = "`Pointer` and `Text` are transparent wrappers of pointers"
)]

/// Defines functions of the C library. Each body returns a `Result` with an error number, and runs only on simulated
/// threads. The names in brackets share it.
macro_rules! replace {
    ($(fn [$($name:ident),+] $parameters:tt -> $returned:ty $body:block)*) => {
        $($(replace!(@one $name $parameters $returned $body);)+)*
    };
    (@one $name:ident ($($parameter:ident: $type:ty),* $(,)?) $returned:ty $body:block) => {
        #[unsafe(no_mangle)]
        #[allow(clippy::redundant_closure_call, reason = "the closure lets the body use `?`")]
        unsafe extern "C" fn $name($($parameter: $type),*) -> $returned {
            if crate::os::threads::current().is_none() {
                let real = real!($name: fn($($type),*) -> $returned);
                // SAFETY: the arguments are those of a caller of the real function.
                return unsafe { real($($parameter),*) };
            }
            let _ = ($(&$parameter,)*);
            super::arguments::returned((|| -> crate::os::Result<$returned> { $body })())
        }
    };
}

/// The C library's own definition of a function.
macro_rules! real {
    ($name:ident: fn $parameters:tt -> $returned:ty) => {{
        static ADDRESS: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
        let address = crate::c_library::real_address(&ADDRESS, concat!(stringify!($name), "\0"));
        // SAFETY: the function has this signature, or is variadic and takes its arguments in the same registers.
        unsafe { std::mem::transmute::<usize, unsafe extern "C" fn $parameters -> $returned>(address) }
    }};
}

mod arguments;
mod clock;
mod contents;
mod filter;
pub(crate) mod heap;
mod metadata;
mod names;
mod process;
mod random;
mod sockets;
mod threads;

use std::sync::atomic::{AtomicUsize, Ordering};

pub(crate) use contents::write_real_stderr;
pub(crate) use filter::forbid_real_system_calls;
pub(crate) use random::seed_randomness;
pub(crate) use threads::{await_real_exit, real_futex, spawn_thread};

/// Looks up the function `name`, which ends in NUL, once. It takes no lock, because that would call `syscall`.
fn real_address(known: &AtomicUsize, name: &'static str) -> usize {
    if known.load(Ordering::Relaxed) == 0 {
        // SAFETY: `real!` ends the name with NUL.
        let address = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()) };
        assert!(!address.is_null(), "the C library has no {name}");
        known.store(address as usize, Ordering::Relaxed);
    }
    known.load(Ordering::Relaxed)
}
