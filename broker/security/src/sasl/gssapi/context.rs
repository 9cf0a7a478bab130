//! An owned security context of the GSSAPI library.

use std::ptr::{null, null_mut};

use super::credential::{Credential, Name};
use super::library::{Buffer, Handle, Library, Oid};

const CONTINUE_NEEDED: u32 = 1;
const MUTUAL_FLAG: u32 = 2;
const SEQUENCE_FLAG: u32 = 8;
const INTEGRITY_FLAG: u32 = 32;
const ANONYMOUS_FLAG: u32 = 64;

pub(super) struct Context {
    library: &'static Library,
    handle: Handle,
}

// SAFETY: MIT Kerberos lets any thread use a context, as long as only one does at a time.
unsafe impl Send for Context {}
// SAFETY: every use of the handle needs `&mut self`.
unsafe impl Sync for Context {}

impl Context {
    pub(super) fn new(library: &'static Library) -> Self {
        Self { library, handle: null_mut() }
    }

    /// Accepts a client's ticket. Returns its principal and the reply, which is empty without mutual
    /// authentication.
    pub(super) fn accept(
        &mut self,
        credential: &Credential,
        token: &[u8],
    ) -> Result<(String, Vec<u8>), String> {
        let library = self.library;
        let token = Buffer::of(token);
        let mut flags = 0;
        let mut client = Name::none(library);
        // SAFETY: the handles are live, the token outlives the call, and the null arguments are optional.
        let (status, reply) = library.call(|minor, reply| unsafe {
            (library.gss_accept_sec_context)(
                minor,
                &raw mut self.handle,
                credential.handle,
                &token,
                null(),
                &raw mut client.handle,
                null_mut(),
                reply,
                &raw mut flags,
                null_mut(),
                null_mut(),
            )
        })?;
        if status != 0 || flags & ANONYMOUS_FLAG != 0 {
            return Err("the client is anonymous, or asks for a multi-step context".to_owned());
        }
        Ok((client.text()?, reply))
    }

    /// Runs one `gss_init_sec_context` step with mutual authentication. Returns whether the context is
    /// established, and the token to send to the server.
    pub(super) fn initiate(
        &mut self,
        credential: &Credential,
        service: &Name,
        token: &[u8],
    ) -> Result<(bool, Vec<u8>), String> {
        let library = self.library;
        let token = Buffer::of(token);
        let mechanism = Oid::KERBEROS;
        // SAFETY: the handles are live, the inputs outlive the call, and the null arguments are optional.
        let (status, output) = library.call(|minor, output| unsafe {
            (library.gss_init_sec_context)(
                minor,
                credential.handle,
                &raw mut self.handle,
                service.handle,
                &mechanism,
                MUTUAL_FLAG | SEQUENCE_FLAG | INTEGRITY_FLAG,
                0,
                null(),
                &token,
                null_mut(),
                output,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok((status & CONTINUE_NEEDED == 0, output))
    }

    /// Signs a message.
    pub(super) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        let library = self.library;
        let message = Buffer::of(message);
        // SAFETY: the handle is a live context or null, and the library returns an error for null. The output pointer
        // passed as null is optional.
        let call = |minor, output| unsafe {
            (library.gss_wrap)(minor, self.handle, 0, 0, &message, null_mut(), output)
        };
        Ok(library.call(call)?.1)
    }

    /// Verifies the peer's message.
    pub(super) fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        let library = self.library;
        let token = Buffer::of(token);
        // SAFETY: the handle is a live context or null, and the library returns an error for null. The output
        // pointers passed as null are optional.
        let call = |minor, output| unsafe {
            (library.gss_unwrap)(minor, self.handle, &token, output, null_mut(), null_mut())
        };
        Ok(library.call(call)?.1)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if !self.handle.is_null() {
            // SAFETY: the handle is owned, and is not used again. The output token is optional.
            unsafe { (self.library.gss_delete_sec_context)(&mut 0, &raw mut self.handle, null_mut()) };
        }
    }
}
