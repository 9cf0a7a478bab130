//! The pointers that callers pass, and the results that they expect.
//!
//! Nothing here can be constructed in Rust from a pointer, other than by [`Pointer::from_register`]. Each value comes
//! from a caller of a C function, whose contract makes it null, or valid for the call and for the length passed with it.

use std::ffi::{CStr, c_char};

use crate::os::Result;

#[repr(transparent)]
pub(super) struct Pointer<T>(*mut T);

#[repr(transparent)]
#[derive(Clone, Copy)]
pub(super) struct Text(*const c_char);

/// Linux's `struct iovec`.
#[repr(C)]
pub(super) struct Piece(Pointer<u8>, usize);

impl<T> Pointer<T> {
    /// For a pointer that was passed to a variadic function.
    pub(super) fn from_register(register: libc::c_long) -> Self {
        Self(register as *mut T)
    }

    pub(super) fn address(&self) -> *mut T {
        self.0
    }

    pub(super) fn get(&self) -> Option<T>
    where
        T: Copy,
    {
        // SAFETY: see the module's comment.
        unsafe { self.0.as_ref().copied() }
    }

    pub(super) fn set(&self, value: T) {
        if !self.0.is_null() {
            // SAFETY: see the module's comment.
            unsafe { self.0.write_unaligned(value) }
        }
    }

    pub(super) fn slice(&self, length: usize) -> &[T] {
        // SAFETY: see the module's comment.
        if length == 0 { &[] } else { unsafe { std::slice::from_raw_parts(self.0, length) } }
    }

    /// The items may be uninitialized, so they are only for writing, unless the function's contract says otherwise.
    #[expect(clippy::mut_from_ref, reason = "the caller of the C function has lent the memory")]
    pub(super) fn slice_mut(&self, length: usize) -> &mut [T] {
        // SAFETY: see the module's comment.
        if length == 0 { &mut [] } else { unsafe { std::slice::from_raw_parts_mut(self.0, length) } }
    }
}

impl Pointer<Piece> {
    pub(super) fn pieces(&self, count: i32) -> Vec<&[u8]> {
        self.slice(count as usize).iter().map(|Piece(start, length)| start.slice(*length)).collect()
    }
}

impl Pointer<Text> {
    /// The texts of an array that ends with null.
    pub(super) fn texts(&self) -> Result<Vec<String>> {
        let texts =
            (0..).map_while(|index| Self(self.0.wrapping_add(index)).get().filter(|text| !text.0.is_null()));
        texts.map(|text| text.get().map(str::to_owned)).collect()
    }
}

impl Text {
    pub(super) fn get(&self) -> Result<&str> {
        if self.0.is_null() {
            return Err(libc::EFAULT);
        }
        // SAFETY: see the module's comment.
        unsafe { CStr::from_ptr(self.0) }.to_str().map_err(|_| libc::EINVAL)
    }
}

/// A C structure of integers, all of them zero.
pub(super) fn zeroed<T: Plain>() -> T {
    // SAFETY: every `Plain` type consists of integers.
    unsafe { std::mem::zeroed() }
}

pub(super) trait Plain {}
impl Plain for libc::stat64 {}
impl Plain for libc::statfs64 {}
impl Plain for libc::statvfs64 {}
impl Plain for libc::dirent64 {}
impl Plain for libc::sysinfo {}
impl Plain for libc::utsname {}

/// What a function returns when it has failed.
pub(super) trait Failure {
    const FAILURE: Self;
}

impl Failure for i32 {
    const FAILURE: Self = -1;
}

impl Failure for u32 {
    const FAILURE: Self = Self::MAX;
}

impl Failure for i64 {
    const FAILURE: Self = -1;
}

impl Failure for isize {
    const FAILURE: Self = -1;
}

impl<T> Failure for *mut T {
    const FAILURE: Self = std::ptr::null_mut();
}

pub(super) fn returned<T: Failure>(result: Result<T>) -> T {
    result.unwrap_or_else(|errno| {
        // SAFETY: it has no preconditions.
        Pointer(unsafe { libc::__errno_location() }).set(errno);
        T::FAILURE
    })
}
