//! The C interface of `libgssapi_krb5` (RFC 2744).

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::{null, null_mut};
use std::sync::LazyLock;

const FILE: &str = "libgssapi_krb5.so.2";
/// The bits of a major status that report an error.
const ERROR_BITS: u32 = 0xffff_0000;

/// An opaque GSSAPI pointer to a name, a credential or a security context.
pub(super) type Handle = *mut c_void;

#[repr(C)]
pub(super) struct Buffer {
    length: usize,
    value: *mut c_void,
}

impl Buffer {
    pub(super) const EMPTY: Self = Self { length: 0, value: null_mut() };

    /// An input buffer. The library only reads it, and only during the call.
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self { length: bytes.len(), value: bytes.as_ptr().cast_mut().cast() }
    }
}

#[repr(C)]
pub(super) struct Oid {
    length: u32,
    elements: *const u8,
}

impl Oid {
    /// The Kerberos 5 mechanism, OID 1.2.840.113554.1.2.2.
    pub(super) const KERBEROS: Self = Self::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
    /// `GSS_KRB5_NT_PRINCIPAL_NAME`, OID 1.2.840.113554.1.2.2.1.
    pub(super) const PRINCIPAL_NAME: Self = Self::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");
    /// `GSS_C_NT_HOSTBASED_SERVICE`, OID 1.2.840.113554.1.2.1.4.
    pub(super) const SERVICE_NAME: Self = Self::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04");

    const fn of(der: &'static [u8]) -> Self {
        Self { length: der.len() as u32, elements: der.as_ptr() }
    }
}

/// `gss_OID_set_desc`.
#[repr(C)]
pub(super) struct OidSet {
    pub(super) count: usize,
    pub(super) elements: *const Oid,
}

/// `gss_key_value_set_desc`, whose elements are pairs of C strings.
#[repr(C)]
pub(super) struct Store {
    pub(super) count: u32,
    pub(super) elements: *const [*const c_char; 2],
}

macro_rules! library {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        /// Function pointers into `libgssapi_krb5`. The library is never unloaded.
        pub(super) struct Library {
            _code: libloading::Library,
            $(pub(super) $name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
        }

        fn load() -> Result<Library, libloading::Error> {
            // SAFETY: the initializers of the system's Kerberos library have no preconditions.
            let code = unsafe { libloading::Library::new(FILE) }?;
            // SAFETY: each type is that of the C declaration, and `_code` keeps the function mapped.
            Ok(Library { $($name: *unsafe { code.get(stringify!($name)) }?,)* _code: code })
        }
    };
}

library! {
    gss_import_name(*mut u32, *const Buffer, *const Oid, *mut Handle) -> u32;
    gss_display_name(*mut u32, Handle, *mut Buffer, *mut *const Oid) -> u32;
    gss_release_name(*mut u32, *mut Handle) -> u32;
    gss_acquire_cred_from(
        *mut u32, Handle, u32, *const OidSet, c_int, *const Store, *mut Handle, *mut *mut OidSet, *mut u32
    ) -> u32;
    gss_release_cred(*mut u32, *mut Handle) -> u32;
    gss_init_sec_context(
        *mut u32, Handle, *mut Handle, Handle, *const Oid, u32, u32, *const c_void, *const Buffer,
        *mut *const Oid, *mut Buffer, *mut u32, *mut u32
    ) -> u32;
    gss_accept_sec_context(
        *mut u32, *mut Handle, Handle, *const Buffer, *const c_void, *mut Handle, *mut *const Oid, *mut Buffer,
        *mut u32, *mut u32, *mut Handle
    ) -> u32;
    gss_delete_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    gss_wrap(*mut u32, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> u32;
    gss_unwrap(*mut u32, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> u32;
    gss_display_status(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32;
    gss_release_buffer(*mut u32, *mut Buffer) -> u32;
    krb5_init_context(*mut Handle) -> i32;
    krb5_get_default_realm(Handle, *mut *mut c_char) -> i32;
    krb5_free_default_realm(Handle, *mut c_char);
    krb5_free_context(Handle);
}

impl Library {
    pub(super) fn get() -> Result<&'static Self, String> {
        static LIBRARY: LazyLock<Result<Library, String>> = LazyLock::new(|| {
            load().map_err(|error| {
                format!("GSSAPI needs {FILE}: install libgssapi-krb5-2 or krb5-libs, or choose another mechanism ({error})")
            })
        });
        LIBRARY.as_ref().map_err(String::clone)
    }

    /// Runs a call that takes a minor status and an output buffer. Returns the major status and the output.
    pub(super) fn call(
        &self,
        call: impl FnOnce(*mut u32, *mut Buffer) -> u32,
    ) -> Result<(u32, Vec<u8>), String> {
        let mut minor = 0;
        let mut output = Buffer::EMPTY;
        let major = call(&raw mut minor, &raw mut output);
        let output = self.take(output);
        match (major & ERROR_BITS, minor) {
            (0, _) => Ok((major, output)),
            (_, 0) => Err(self.status_text(major, 1)),
            _ => Err(self.status_text(minor, 2)),
        }
    }

    /// Copies and releases an output buffer.
    fn take(&self, mut buffer: Buffer) -> Vec<u8> {
        if buffer.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has allocated and filled `length` bytes at `value`.
        let bytes = unsafe { std::slice::from_raw_parts(buffer.value.cast::<u8>(), buffer.length) }.to_vec();
        // SAFETY: the buffer came from the library, and is not used again.
        unsafe { (self.gss_release_buffer)(&mut 0, &raw mut buffer) };
        bytes
    }

    /// Describes a GSSAPI status code. `kind` is 1 for a major status and 2 for a minor one. The text is
    /// sanitized, because it may quote a peer's ticket.
    fn status_text(&self, status: u32, kind: c_int) -> String {
        let mut text = Buffer::EMPTY;
        // SAFETY: all outputs are valid for writing, and the mechanism may be null.
        unsafe { (self.gss_display_status)(&mut 0, status, kind, null(), &mut 0, &raw mut text) };
        String::from_utf8_lossy(&self.take(text))
            .chars()
            .filter(|letter| !letter.is_control())
            .take(512)
            .collect()
    }

    /// `default_realm` of `krb5.conf`.
    pub(super) fn default_realm(&self) -> Option<String> {
        let mut context = null_mut();
        let mut realm = null_mut();
        // SAFETY: the output is valid for writing.
        if unsafe { (self.krb5_init_context)(&raw mut context) } != 0 {
            return None;
        }
        // SAFETY: the context is initialized, and the output is valid for writing.
        let found = (unsafe { (self.krb5_get_default_realm)(context, &raw mut realm) } == 0).then(|| {
            // SAFETY: on success, `realm` is a C string.
            let name = unsafe { CStr::from_ptr(realm) }.to_string_lossy().into_owned();
            // SAFETY: the string came from this context, and is not used again.
            unsafe { (self.krb5_free_default_realm)(context, realm) };
            name
        });
        // SAFETY: the context is not used again.
        unsafe { (self.krb5_free_context)(context) };
        found
    }
}
