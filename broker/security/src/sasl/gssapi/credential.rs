//! Owned names and credentials of the GSSAPI library.

use std::ffi::{CString, c_int};
use std::ptr::null_mut;

use super::library::{Buffer, Handle, Library, Oid, OidSet, Store};

/// The lifetime that requests credentials valid for as long as possible (`GSS_C_INDEFINITE`).
const LIFETIME_MAX: u32 = u32::MAX;

/// An owned GSSAPI name (`gss_name_t`). A null handle selects the default principal.
pub(super) struct Name {
    library: &'static Library,
    pub(super) handle: Handle,
}

impl Name {
    pub(super) fn none(library: &'static Library) -> Self {
        Self { library, handle: null_mut() }
    }

    pub(super) fn import(library: &'static Library, text: &str, kind: &Oid) -> Result<Self, String> {
        let mut name = Self::none(library);
        let text = Buffer::of(text.as_bytes());
        // SAFETY: the inputs outlive the call, which copies them, and the outputs are valid for writing.
        library.call(|minor, _| unsafe {
            (library.gss_import_name)(minor, &text, kind, &raw mut name.handle)
        })?;
        Ok(name)
    }

    pub(super) fn text(&self) -> Result<String, String> {
        // SAFETY: the handle is a valid name or null, and the library returns an error for null. The output pointer
        // for the name's type is optional.
        let call =
            |minor, text| unsafe { (self.library.gss_display_name)(minor, self.handle, text, null_mut()) };
        String::from_utf8(self.library.call(call)?.1).map_err(|_| "the principal is not UTF-8".to_owned())
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        // SAFETY: the handle is owned or null, and is not used again.
        unsafe { (self.library.gss_release_name)(&mut 0, &raw mut self.handle) };
    }
}

/// Whether a credential is used by a client or by a server (`gss_cred_usage_t`).
#[derive(Clone, Copy)]
pub(super) enum Usage {
    Initiate = 1,
    Accept = 2,
}

/// The location of a principal's keytab or ticket cache. It is reread for each authentication, so a keytab can be
/// replaced without a restart.
pub(super) struct CredentialSource {
    pub(super) library: &'static Library,
    pub(super) usage: Usage,
    pub(super) principal: Option<String>,
    /// MIT's credential store options, such as `keytab` and `ccache`.
    pub(super) options: Vec<(&'static str, String)>,
}

impl CredentialSource {
    /// Acquires the credential, which may request a ticket from the KDC.
    pub(super) fn acquire(&self) -> Result<Credential, String> {
        let library = self.library;
        let name = match &self.principal {
            Some(principal) => Name::import(library, principal, &Oid::PRINCIPAL_NAME)?,
            None => Name::none(library),
        };
        let c_string =
            |text: &str| CString::new(text).map_err(|_| "a path contains a NUL character".to_owned());
        let options = self.options.iter().map(|(key, value)| Ok([c_string(key)?, c_string(value)?]));
        let options = options.collect::<Result<Vec<_>, String>>()?;
        let pointers: Vec<_> = options.iter().map(|[key, value]| [key.as_ptr(), value.as_ptr()]).collect();
        let store = Store { count: pointers.len() as u32, elements: pointers.as_ptr() };
        let store = if pointers.is_empty() { std::ptr::null() } else { &raw const store };
        let mechanism = Oid::KERBEROS;
        let mechanisms = OidSet { count: 1, elements: &raw const mechanism };
        let mut credential = Credential { library, handle: null_mut() };
        // SAFETY: the inputs outlive the call, which copies them. The last two outputs are optional.
        library.call(|minor, _| unsafe {
            (library.gss_acquire_cred_from)(
                minor,
                name.handle,
                LIFETIME_MAX,
                &mechanisms,
                self.usage as c_int,
                store,
                &raw mut credential.handle,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok(credential)
    }
}

pub(super) struct Credential {
    library: &'static Library,
    pub(super) handle: Handle,
}

impl Drop for Credential {
    fn drop(&mut self) {
        // SAFETY: the handle is owned or null, and is not used again. Contexts do not refer to it.
        unsafe { (self.library.gss_release_cred)(&mut 0, &raw mut self.handle) };
    }
}
