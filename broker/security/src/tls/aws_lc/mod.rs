//! Safe wrappers of the parts of AWS-LC that `aws-lc-rs` does not expose. All unsafe code of `tls` is here.

pub(super) mod ciphers;
pub(super) mod x509;

use std::ptr::NonNull;

/// An object of AWS-LC, which is freed on drop.
#[derive(Debug)]
struct Owned<T> {
    pointer: NonNull<T>,
    free: unsafe extern "C" fn(*mut T),
}

impl<T> Owned<T> {
    /// Takes ownership of a pointer returned by an AWS-LC constructor. Returns `None` if it is null, which means that
    /// the constructor failed.
    ///
    /// # Safety
    /// Nothing else may free the object, and `free` must be its destructor.
    unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        NonNull::new(pointer).map(|pointer| Self { pointer, free })
    }

    fn get(&self) -> *mut T {
        self.pointer.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: `new` requires that the object is owned and that this is its destructor.
        unsafe { (self.free)(self.get()) };
    }
}

/// Empties the thread's error queue, so that a later user of the library does not find this module's errors.
fn clear_errors() {
    // SAFETY: the function has no preconditions.
    unsafe { aws_lc_sys::ERR_clear_error() };
}
