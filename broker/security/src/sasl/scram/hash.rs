//! The key derivation and the proofs of SCRAM.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac, pbkdf2};
use wire::records::metadata::UserScramCredentialRecord;

/// The iteration counts that Kafka accepts.
pub const SCRAM_ITERATIONS: RangeInclusive<i32> = 4096..=16384;

/// The hash function of a SCRAM mechanism. The discriminant is the mechanism's code in Kafka's requests and metadata
/// records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl ScramHash {
    /// The hash function with this number.
    #[must_use]
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Sha256, Self::Sha512].into_iter().find(|hash| *hash as i8 == code)
    }

    fn algorithms(self) -> (&'static digest::Algorithm, hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Self::Sha256 => (&digest::SHA256, hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Self::Sha512 => (&digest::SHA512, hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    fn digest(self, data: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithms().0, data).as_ref().to_vec()
    }

    fn hmac(self, key: &[u8], data: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithms().1, key), data.as_bytes()).as_ref().to_vec()
    }

    /// Derives RFC 5802's `SaltedPassword` with PBKDF2, which takes milliseconds of CPU time.
    #[must_use]
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
        let (digest, _, algorithm) = self.algorithms();
        let iterations = NonZeroU32::new(iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; digest.output_len()];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    /// The record that a server stores for a salted password.
    #[must_use]
    pub fn credential(
        self,
        name: &str,
        salted: &[u8],
        salt: &[u8],
        iterations: i32,
    ) -> UserScramCredentialRecord {
        UserScramCredentialRecord {
            name: name.to_owned(),
            mechanism: self as i8,
            salt: salt.to_vec().into(),
            stored_key: self.digest(&self.hmac(salted, "Client Key")).into(),
            server_key: self.hmac(salted, "Server Key").into(),
            iterations,
        }
    }

    /// Computes RFC 5802's `ClientProof`, and the `ServerSignature` that the client expects in return.
    #[must_use]
    pub fn prove(self, salted: &[u8], auth_message: &str) -> (Vec<u8>, Vec<u8>) {
        let client_key = self.hmac(salted, "Client Key");
        let signature = self.hmac(&self.digest(&client_key), auth_message);
        (xor(&client_key, &signature), self.hmac(&self.hmac(salted, "Server Key"), auth_message))
    }

    /// Verifies the client's proof, and returns RFC 5802's `ServerSignature` if the proof is valid.
    #[must_use]
    pub fn verify(
        self,
        credential: &UserScramCredentialRecord,
        auth_message: &str,
        proof: &[u8],
    ) -> Option<Vec<u8>> {
        let signature = self.hmac(&credential.stored_key, auth_message);
        let stored_key = self.digest(&xor(proof, &signature));
        let matches = verify_slices_are_equal(&stored_key, &credential.stored_key).is_ok();
        (matches && proof.len() == signature.len()).then(|| self.hmac(&credential.server_key, auth_message))
    }
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}
