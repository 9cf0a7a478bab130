//! The digests, key derivations and ciphers that protect key stores. Many are too old for `aws-lc-rs`.

use std::ffi::{c_int, c_uint};
use std::ptr::{null, null_mut};

use aws_lc_sys as sys;

use super::{Owned, clear_errors};

const SCRYPT_BYTES_MAX: usize = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub(in crate::tls) enum Digest {
    Md5,
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha512_224,
    Sha512_256,
}

impl Digest {
    /// AWS-LC's static descriptor of this digest.
    fn get(self) -> *const sys::EVP_MD {
        let getter = match self {
            Self::Md5 => sys::EVP_md5,
            Self::Sha1 => sys::EVP_sha1,
            Self::Sha224 => sys::EVP_sha224,
            Self::Sha256 => sys::EVP_sha256,
            Self::Sha384 => sys::EVP_sha384,
            Self::Sha512 => sys::EVP_sha512,
            Self::Sha512_224 => sys::EVP_sha512_224,
            Self::Sha512_256 => sys::EVP_sha512_256,
        };
        // SAFETY: these functions have no preconditions.
        unsafe { getter() }
    }

    pub(in crate::tls) fn output_bytes(self) -> usize {
        // SAFETY: the digest is static.
        unsafe { sys::EVP_MD_size(self.get()) }
    }

    pub(in crate::tls) fn block_bytes(self) -> usize {
        // SAFETY: the digest is static.
        unsafe { sys::EVP_MD_block_size(self.get()) }
    }

    /// Applies the hash function `iterations` times, starting with `data` and feeding each result into the next
    /// round.
    pub(in crate::tls) fn iterate(self, data: &[u8], iterations: u32) -> Option<Vec<u8>> {
        let hash = |data: Vec<u8>, _| {
            let mut output = vec![0; self.output_bytes()];
            // SAFETY: the input is `data.len()` bytes long, and `output` is as long as the digest. The remaining
            // pointer arguments may be null.
            let status = unsafe {
                sys::EVP_Digest(
                    data.as_ptr().cast(),
                    data.len(),
                    output.as_mut_ptr(),
                    null_mut(),
                    self.get(),
                    null_mut(),
                )
            };
            succeeded(status).map(|()| output)
        };
        (0..iterations.max(1)).try_fold(data.to_vec(), hash)
    }

    pub(in crate::tls) fn hmac(self, key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
        let mut output = vec![0; self.output_bytes()];
        let mut length = 0;
        // SAFETY: each input is passed with its own length, and the output buffer is as long as the digest.
        let result = unsafe {
            sys::HMAC(
                self.get(),
                key.as_ptr().cast(),
                key.len(),
                data.as_ptr(),
                data.len(),
                output.as_mut_ptr(),
                &raw mut length,
            )
        };
        succeeded((!result.is_null()).into()).map(|()| output)
    }

    pub(in crate::tls) fn pbkdf2(
        self,
        password: &[u8],
        salt: &[u8],
        iterations: u32,
        length: usize,
    ) -> Option<Vec<u8>> {
        let mut key = vec![0; length];
        // SAFETY: each buffer has the length that is given with it.
        let status = unsafe {
            sys::PKCS5_PBKDF2_HMAC(
                password.as_ptr().cast(),
                password.len(),
                salt.as_ptr(),
                salt.len(),
                iterations,
                self.get(),
                length,
                key.as_mut_ptr(),
            )
        };
        succeeded(status).map(|()| key)
    }
}

/// Derives a key with scrypt. `costs` holds the parameters N, r and p of RFC 7914.
pub(in crate::tls) fn scrypt(
    password: &[u8],
    salt: &[u8],
    costs: [u64; 3],
    length: usize,
) -> Option<Vec<u8>> {
    let [n, r, p] = costs;
    let mut key = vec![0; length];
    // SAFETY: each buffer has the length that is given with it.
    let status = unsafe {
        sys::EVP_PBE_scrypt(
            password.as_ptr().cast(),
            password.len(),
            salt.as_ptr(),
            salt.len(),
            n,
            r,
            p,
            SCRYPT_BYTES_MAX,
            key.as_mut_ptr(),
            length,
        )
    };
    succeeded(status).map(|()| key)
}

/// A cipher that a key store may be encrypted with. Block ciphers use CBC mode.
#[derive(Clone, Copy, Debug)]
pub(in crate::tls) enum Cipher {
    Aes128,
    Aes192,
    Aes256,
    Des,
    TripleDes,
    TwoKeyTripleDes,
    Rc2_40,
    Rc2_128,
    Rc4_40,
    Rc4_128,
}

impl Cipher {
    /// AWS-LC's static descriptor of this cipher.
    fn get(self) -> *const sys::EVP_CIPHER {
        let getter = match self {
            Self::Aes128 => sys::EVP_aes_128_cbc,
            Self::Aes192 => sys::EVP_aes_192_cbc,
            Self::Aes256 => sys::EVP_aes_256_cbc,
            Self::Des => sys::EVP_des_cbc,
            Self::TripleDes => sys::EVP_des_ede3_cbc,
            Self::TwoKeyTripleDes => sys::EVP_des_ede_cbc,
            Self::Rc2_40 => sys::EVP_rc2_40_cbc,
            Self::Rc2_128 => sys::EVP_rc2_cbc,
            Self::Rc4_40 | Self::Rc4_128 => sys::EVP_rc4,
        };
        // SAFETY: these functions have no preconditions.
        unsafe { getter() }
    }

    pub(in crate::tls) const fn key_bytes(self) -> usize {
        match self {
            Self::Rc2_40 | Self::Rc4_40 => 5,
            Self::Des => 8,
            Self::Aes128 | Self::TwoKeyTripleDes | Self::Rc2_128 | Self::Rc4_128 => 16,
            Self::Aes192 | Self::TripleDes => 24,
            Self::Aes256 => 32,
        }
    }

    pub(in crate::tls) fn iv_bytes(self) -> usize {
        // SAFETY: the cipher is static.
        unsafe { sys::EVP_CIPHER_iv_length(self.get()) as usize }
    }

    /// Decrypts `data` and removes its padding. A wrong key usually results in invalid padding, in which case this
    /// returns `None`.
    pub(in crate::tls) fn decrypt(self, key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
        if key.len() != self.key_bytes() || iv.len() != self.iv_bytes() {
            return None;
        }
        let length = c_int::try_from(data.len()).ok()?;

        // SAFETY: the function has no preconditions.
        let context = unsafe { sys::EVP_CIPHER_CTX_new() };
        // SAFETY: the context was just allocated, so nothing else frees it.
        let context = unsafe { Owned::new(context, sys::EVP_CIPHER_CTX_free) }?;
        // SAFETY: the context is valid and the cipher is static. The key and the IV may be given later.
        succeeded(unsafe { sys::EVP_DecryptInit_ex(context.get(), self.get(), null_mut(), null(), null()) })?;
        // SAFETY: the context has a cipher.
        succeeded(unsafe { sys::EVP_CIPHER_CTX_set_key_length(context.get(), key.len() as c_uint) })?;
        // SAFETY: `key` has the length that was just set on the context, and `iv` has the cipher's IV length.
        succeeded(unsafe {
            sys::EVP_DecryptInit_ex(context.get(), null(), null_mut(), key.as_ptr(), iv.as_ptr())
        })?;

        let mut plain = vec![0; data.len() + sys::EVP_MAX_BLOCK_LENGTH as usize];
        let mut written = 0;
        // SAFETY: `data` is `length` bytes long, and `plain` has room for that many bytes plus one cipher block.
        succeeded(unsafe {
            sys::EVP_DecryptUpdate(context.get(), plain.as_mut_ptr(), &raw mut written, data.as_ptr(), length)
        })?;
        plain.truncate(usize::try_from(written).ok()?);

        let mut last = [0; sys::EVP_MAX_BLOCK_LENGTH as usize];
        // SAFETY: the output has room for one block.
        succeeded(unsafe { sys::EVP_DecryptFinal_ex(context.get(), last.as_mut_ptr(), &raw mut written) })?;
        plain.extend(last.get(..usize::try_from(written).ok()?)?);
        Some(plain)
    }
}

fn succeeded(status: c_int) -> Option<()> {
    if status != 1 {
        clear_errors();
        return None;
    }
    Some(())
}
