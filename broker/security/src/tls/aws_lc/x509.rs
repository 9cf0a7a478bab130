//! AWS-LC's RFC 5280 path validator.

use std::ffi::{CStr, c_int, c_long, c_uint, c_ulong};
use std::marker::PhantomData;
use std::ptr::null_mut;

use aws_lc_sys as sys;
use rustls::pki_types::CertificateDer;

use super::{Owned, clear_errors};

/// A certificate as AWS-LC has parsed it.
#[derive(Debug)]
pub(in crate::tls) struct X509 {
    parsed: Owned<sys::X509>,
    pub(in crate::tls) der: CertificateDer<'static>,
}

// SAFETY: an `X509` belongs to no thread, and its reference count is atomic.
unsafe impl Send for X509 {}
// SAFETY: this module calls only functions that AWS-LC documents as not mutating a certificate. Those functions take
// a lock when they fill the certificate's internal caches.
unsafe impl Sync for X509 {}

impl X509 {
    /// Parses exactly one certificate.
    pub(in crate::tls) fn parse(der: &[u8]) -> Option<Self> {
        let length = c_long::try_from(der.len()).ok()?;
        let mut cursor = der.as_ptr();
        // SAFETY: the cursor points to `length` bytes, which are copied.
        let parsed = unsafe { sys::d2i_X509(null_mut(), &raw mut cursor, length) };
        clear_errors();
        // SAFETY: the caller of `d2i_X509` owns the result.
        let parsed = unsafe { Owned::new(parsed, sys::X509_free) }?;
        (cursor == der.as_ptr_range().end).then(|| Self { parsed, der: der.to_vec().into() })
    }

    /// Whether it may sign certificates: it is a CA with `keyCertSign`, or a self-signed version 1 certificate.
    pub(in crate::tls) fn is_authority(&self) -> bool {
        // SAFETY: the certificate is valid.
        let is_authority = unsafe { sys::X509_check_ca(self.parsed.get()) } == 1;
        clear_errors();
        is_authority
    }

    /// Whether this certificate's issuer name equals the subject name of `other`.
    pub(in crate::tls) fn names_issuer(&self, other: &Self) -> bool {
        // SAFETY: the certificate is valid, and owns the name.
        let issuer = unsafe { sys::X509_get_issuer_name(self.parsed.get()) };
        // SAFETY: `other` is a valid certificate, and owns the returned name.
        let subject = unsafe { sys::X509_get_subject_name(other.parsed.get()) };
        // SAFETY: both names live as long as their certificates.
        unsafe { sys::X509_NAME_cmp(issuer, subject) == 0 }
    }

    /// Whether this certificate's signature verifies with the public key of `issuer`.
    pub(in crate::tls) fn is_signed_by(&self, issuer: &Self) -> bool {
        // SAFETY: the certificate is valid, and owns the key.
        let key = unsafe { sys::X509_get0_pubkey(issuer.parsed.get()) };
        // SAFETY: the certificate is valid, and the key is not null and lives as long as `issuer`.
        let is_signed = !key.is_null() && unsafe { sys::X509_verify(self.parsed.get(), key) } == 1;
        clear_errors();
        is_signed
    }
}

/// The reason why a path is not valid: one of the `X509_V_ERR` codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tls) struct PathError(pub(in crate::tls) c_int);

impl PathError {
    const OUT_OF_MEMORY: Self = Self(sys::X509_V_ERR_OUT_OF_MEM);

    pub(in crate::tls) fn text(self) -> String {
        // SAFETY: the function takes any code.
        let text = unsafe { sys::X509_verify_cert_error_string(self.0.into()) };
        // SAFETY: `X509_verify_cert_error_string` always returns a static C string.
        unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned()
    }
}

/// A list that borrows its certificates.
struct Stack<'a>(Owned<sys::OPENSSL_STACK>, PhantomData<&'a X509>);

impl<'a> Stack<'a> {
    fn new(certificates: &[&'a X509]) -> Option<Self> {
        // SAFETY: the function has no preconditions.
        let stack = unsafe { sys::OPENSSL_sk_new_null() };
        // SAFETY: the stack was just allocated, so nothing else frees it. `OPENSSL_sk_free` does not free the
        // borrowed certificates in it.
        let stack = unsafe { Owned::new(stack, sys::OPENSSL_sk_free) }?;
        // SAFETY: the stack is valid, and only stores the pointer.
        let push = |item: &&X509| unsafe { sys::OPENSSL_sk_push(stack.get(), item.parsed.get().cast()) } != 0;
        certificates.iter().all(push).then_some(Self(stack, PhantomData))
    }

    fn get(&self) -> *mut sys::stack_st_X509 {
        self.0.get().cast()
    }
}

/// Builds a path from `leaf` through some of `issuers` to `anchor`, validates it, and returns it with the leaf first.
/// It checks signatures, validity, basic constraints, `keyCertSign`, name constraints, policies and critical
/// extensions. The leaf's purpose and the strength of algorithms are left to the caller.
pub(in crate::tls) fn validate<'a>(
    leaf: &'a X509,
    issuers: &[&'a X509],
    anchor: &'a X509,
    now_s: i64,
) -> Result<Vec<&'a X509>, PathError> {
    // The `X509_STORE_CTX` below borrows both stacks and the store, so they are declared first and dropped last.
    let untrusted = Stack::new(issuers).ok_or(PathError::OUT_OF_MEMORY)?;
    let trusted = Stack::new(&[anchor]).ok_or(PathError::OUT_OF_MEMORY)?;
    // SAFETY: the function has no preconditions.
    let store = unsafe { sys::X509_STORE_new() };
    // SAFETY: the store was just allocated, so nothing else frees it.
    let store = unsafe { Owned::new(store, sys::X509_STORE_free) }.ok_or(PathError::OUT_OF_MEMORY)?;
    // SAFETY: the function has no preconditions.
    let context = unsafe { sys::X509_STORE_CTX_new() };
    // SAFETY: the context was just allocated, so nothing else frees it.
    let context = unsafe { Owned::new(context, sys::X509_STORE_CTX_free) }.ok_or(PathError::OUT_OF_MEMORY)?;

    // SAFETY: all arguments are valid, and outlive the context.
    if unsafe { sys::X509_STORE_CTX_init(context.get(), store.get(), leaf.parsed.get(), untrusted.get()) }
        != 1
    {
        clear_errors();
        return Err(PathError::OUT_OF_MEMORY);
    }
    // SAFETY: the context is initialized, and the stack outlives it.
    unsafe { sys::X509_STORE_CTX_set0_trusted_stack(context.get(), trusted.get()) };
    configure(&context, now_s)?;

    // SAFETY: the context is initialized, and is used for one verification.
    let is_valid = unsafe { sys::X509_verify_cert(context.get()) } == 1;
    clear_errors();
    if !is_valid {
        // SAFETY: the context is valid.
        return Err(PathError(unsafe { sys::X509_STORE_CTX_get_error(context.get()) }));
    }

    // SAFETY: the context is valid, and owns the path.
    let path = unsafe { sys::X509_STORE_CTX_get0_chain(context.get()) }.cast::<sys::OPENSSL_STACK>();
    let given = |index| {
        // SAFETY: the path is valid. The element's address is only compared.
        let address = unsafe { sys::OPENSSL_sk_value(path, index) }.cast::<sys::X509>();
        [leaf, anchor].into_iter().chain(issuers.iter().copied()).find(|it| it.parsed.get() == address)
    };
    // SAFETY: the path is valid.
    let length = unsafe { sys::OPENSSL_sk_num(path) };
    (0..length).map(given).collect::<Option<_>>().ok_or(PathError(sys::X509_V_ERR_UNSPECIFIED))
}

/// Sets the options of an initialized context.
fn configure(context: &Owned<sys::X509_STORE_CTX>, now_s: i64) -> Result<(), PathError> {
    // `PARTIAL_CHAIN` allows a trust anchor that is not self-signed, as Java does.
    const FLAGS: c_ulong = (sys::X509_V_FLAG_PARTIAL_CHAIN | sys::X509_V_FLAG_POLICY_CHECK) as c_ulong;
    // Do not let AWS-LC check the common name against name constraints: the `constraints` module applies Java's
    // rule instead.
    const HOST_FLAGS: c_uint = sys::X509_CHECK_FLAG_NEVER_CHECK_SUBJECT as c_uint;

    // SAFETY: the context is initialized.
    unsafe { sys::X509_STORE_CTX_set_flags(context.get(), FLAGS) };
    // SAFETY: the context is initialized.
    unsafe { sys::X509_STORE_CTX_set_time_posix(context.get(), 0, now_s) };
    // SAFETY: the context is initialized. The callback returns 0 or 1, and does not unwind.
    unsafe { sys::X509_STORE_CTX_set_verify_cb(context.get(), Some(excuse_anchor)) };
    // SAFETY: the context is initialized, so it has parameters.
    let parameters = unsafe { sys::X509_STORE_CTX_get0_param(context.get()) };
    // SAFETY: the parameters live as long as the context.
    unsafe { sys::X509_VERIFY_PARAM_set_hostflags(parameters, HOST_FLAGS) };

    // Any policy is acceptable. Without this, AWS-LC fails on every path that requires an explicit policy.
    // SAFETY: the function takes any number.
    let any_policy = unsafe { sys::OBJ_nid2obj(sys::NID_any_policy) };
    // SAFETY: `parameters` is valid. It takes ownership of `any_policy`, but that object is static, so freeing it has
    // no effect.
    let is_added = unsafe { sys::X509_VERIFY_PARAM_add0_policy(parameters, any_policy) } == 1;
    if is_added { Ok(()) } else { Err(PathError::OUT_OF_MEMORY) }
}

/// A verification callback that ignores the trust anchor's validity dates and unknown critical extensions, as RFC
/// 5280 and Java do. AWS-LC reports these errors only once the chain is built, so the anchor is its last element.
///
/// # Safety
/// `context` must belong to an `X509_verify_cert` call that is in progress.
unsafe extern "C" fn excuse_anchor(is_ok: c_int, context: *mut sys::X509_STORE_CTX) -> c_int {
    const EXCUSED: [c_int; 3] = [
        sys::X509_V_ERR_CERT_HAS_EXPIRED,
        sys::X509_V_ERR_CERT_NOT_YET_VALID,
        sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION,
    ];
    if is_ok == 1 {
        return 1;
    }

    // SAFETY: the context is valid.
    let error = unsafe { sys::X509_STORE_CTX_get_error(context) };
    // SAFETY: the context is valid.
    let depth = unsafe { sys::X509_STORE_CTX_get_error_depth(context) };
    // SAFETY: the context is valid.
    let path = unsafe { sys::X509_STORE_CTX_get0_chain(context) };
    // SAFETY: the path is valid or null, which counts as empty.
    let length = unsafe { sys::OPENSSL_sk_num(path.cast()) };

    let is_anchor = usize::try_from(depth).is_ok_and(|depth| depth > 0 && depth + 1 == length);
    c_int::from(is_anchor && EXCUSED.contains(&error))
}
