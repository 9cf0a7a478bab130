//! Password-based encryption and integrity: the schemes of PKCS#5 (RFC 8018) and PKCS#12 (RFC 7292).

use aws_lc_rs::constant_time::verify_slices_are_equal;
use rustls::pki_types::PrivateKeyDer;

use super::ber::Element;
use crate::tls::aws_lc::ciphers::{Cipher, Digest, scrypt};
use crate::tls::error::Fault;

/// The maximum iteration count of a key derivation, as in Java.
const ITERATIONS_MAX: u32 = 5_000_000;
const SCRYPT_PARALLELISM_MAX: u32 = 16;

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const SCRYPT: &str = "1.3.6.1.4.1.11591.4.11";
const PBES1_SCHEMES: &[(&str, Digest)] =
    &[("1.2.840.113549.1.5.3", Digest::Md5), ("1.2.840.113549.1.5.10", Digest::Sha1)];
const PKCS12_SCHEMES: &[(&str, Cipher)] = &[
    ("1.2.840.113549.1.12.1.1", Cipher::Rc4_128),
    ("1.2.840.113549.1.12.1.2", Cipher::Rc4_40),
    ("1.2.840.113549.1.12.1.3", Cipher::TripleDes),
    ("1.2.840.113549.1.12.1.4", Cipher::TwoKeyTripleDes),
    ("1.2.840.113549.1.12.1.5", Cipher::Rc2_128),
    ("1.2.840.113549.1.12.1.6", Cipher::Rc2_40),
];
const PBES2_CIPHERS: &[(&str, Cipher)] = &[
    ("1.2.840.113549.3.7", Cipher::TripleDes),
    ("2.16.840.1.101.3.4.1.2", Cipher::Aes128),
    ("2.16.840.1.101.3.4.1.22", Cipher::Aes192),
    ("2.16.840.1.101.3.4.1.42", Cipher::Aes256),
];
const HMACS: &[(&str, Digest)] = &[
    ("1.2.840.113549.2.7", Digest::Sha1),
    ("1.2.840.113549.2.8", Digest::Sha224),
    ("1.2.840.113549.2.9", Digest::Sha256),
    ("1.2.840.113549.2.10", Digest::Sha384),
    ("1.2.840.113549.2.11", Digest::Sha512),
    ("1.2.840.113549.2.12", Digest::Sha512_224),
    ("1.2.840.113549.2.13", Digest::Sha512_256),
];
const DIGESTS: &[(&str, Digest)] = &[
    ("1.3.14.3.2.26", Digest::Sha1),
    ("2.16.840.1.101.3.4.2.1", Digest::Sha256),
    ("2.16.840.1.101.3.4.2.2", Digest::Sha384),
    ("2.16.840.1.101.3.4.2.3", Digest::Sha512),
    ("2.16.840.1.101.3.4.2.4", Digest::Sha224),
    ("2.16.840.1.101.3.4.2.5", Digest::Sha512_224),
    ("2.16.840.1.101.3.4.2.6", Digest::Sha512_256),
];

/// The reason why protected content cannot be read.
#[derive(Debug)]
pub(super) enum Failure {
    Malformed,
    /// The algorithm with this OID is not supported.
    Unsupported(String),
    WrongPassword,
}

impl Failure {
    /// Converts the failure into a cause and a remedy for the operator. `key` is the password's config key.
    pub(super) fn explain(self, key: &str) -> Fault {
        match self {
            Self::Malformed => Fault::damaged("not a valid PKCS12 store or PKCS#8 key"),
            Self::Unsupported(algorithm) => Fault::new(
                format!("the algorithm {algorithm} is not supported"),
                "Write it again with `keytool -importkeystore`, or a PEM key with `openssl pkcs8 -topk8 -v2 aes256`",
            ),
            Self::WrongPassword => Fault::password(key),
        }
    }
}

/// Turns a missing or mistyped element into a failure.
pub(super) fn need<T>(value: Option<T>) -> Result<T, Failure> {
    value.ok_or(Failure::Malformed)
}

fn look_up<T: Copy>(table: &[(&str, T)], algorithm: &str) -> Result<T, Failure> {
    let found = table.iter().find(|(known, _)| *known == algorithm);
    found.map(|(_, value)| *value).ok_or_else(|| Failure::Unsupported(algorithm.to_owned()))
}

/// Decrypts an `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(
    encrypted: &Element<'_>,
    password: &str,
) -> Result<PrivateKeyDer<'static>, Failure> {
    let [algorithm, data] = &need(encrypted.children())?[..] else { return Err(Failure::Malformed) };
    Ok(PrivateKeyDer::Pkcs8(decrypt(algorithm, &need(data.bytes())?, password)?.into()))
}

/// Decrypts an ASN.1 sequence.
pub(super) fn decrypt(algorithm: &Element<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, Failure> {
    let (scheme, parameters) = need(algorithm.identified())?;
    let [first, second] = &need(need(parameters.first())?.children())?[..] else {
        return Err(Failure::Malformed);
    };
    let attempt =
        |cipher: Cipher, key: &[u8], iv: &[u8]| cipher.decrypt(key, iv, data).filter(|it| is_sequence(it));

    let plain = if scheme == PBES2 {
        let (cipher, iv) = need(second.identified())?;
        let cipher = look_up(PBES2_CIPHERS, &cipher)?;
        let key = pbes2_key(first, password.as_bytes(), cipher.key_bytes())?;
        attempt(cipher, &key, &need(iv.first().and_then(Element::bytes))?)
    } else if let Ok(digest) = look_up(PBES1_SCHEMES, &scheme) {
        let input = [password.as_bytes(), &need(first.bytes())?].concat();
        let derived = need(digest.iterate(&input, iterations(second)?))?;
        attempt(Cipher::Des, need(derived.get(..8))?, need(derived.get(8..16))?)
    } else {
        let cipher = look_up(PKCS12_SCHEMES, &scheme)?;
        let derivation =
            Derivation { digest: Digest::Sha1, salt: need(first.bytes())?, iterations: iterations(second)? };
        encodings(password).find_map(|password| {
            let key = derivation.derive(&password, Purpose::Key, cipher.key_bytes())?;
            attempt(cipher, &key, &derivation.derive(&password, Purpose::Iv, cipher.iv_bytes())?)
        })
    };
    plain.ok_or(Failure::WrongPassword)
}

/// Whether the plaintext is an ASN.1 sequence. This detects a wrong password where padding cannot: padding may be
/// valid by chance, and a stream cipher has none.
fn is_sequence(plain: &[u8]) -> bool {
    let whole = Element::split(plain).filter(|(_, rest)| rest.is_empty());
    plain.starts_with(&[crate::der::SEQUENCE])
        && whole.is_some_and(|(element, _)| element.children().is_some())
}

fn iterations(count: &Element<'_>) -> Result<u32, Failure> {
    need(count.number().filter(|count| (1..=ITERATIONS_MAX).contains(count)))
}

fn pbes2_key(function: &Element<'_>, password: &[u8], length: usize) -> Result<Vec<u8>, Failure> {
    let (function, parameters) = need(function.identified())?;
    let parameters = need(need(parameters.first())?.children())?;
    match (function.as_str(), &parameters[..]) {
        (PBKDF2, [salt, count, optional @ ..]) => {
            let hmac = optional.iter().find_map(Element::identified);
            let digest = hmac.map_or(Ok(Digest::Sha1), |(hmac, _)| look_up(HMACS, &hmac))?;
            need(digest.pbkdf2(password, &need(salt.bytes())?, iterations(count)?, length))
        }
        (SCRYPT, [salt, n, r, p, ..]) => {
            let parallelism = need(p.number().filter(|count| *count <= SCRYPT_PARALLELISM_MAX))?;
            let costs = [need(n.number())?, need(r.number())?, parallelism].map(u64::from);
            need(scrypt(password, &need(salt.bytes())?, costs, length))
        }
        _ => Err(Failure::Unsupported(function)),
    }
}

/// Checks the `MacData` of a PKCS12 store.
pub(super) fn check_mac(mac: &Element<'_>, content: &[u8], password: &str) -> Result<(), Failure> {
    let [stored, salt, count @ ..] = &need(mac.children())?[..] else { return Err(Failure::Malformed) };
    let [algorithm, stored] = &need(stored.children())?[..] else { return Err(Failure::Malformed) };
    let stored = need(stored.bytes())?;
    let digest = look_up(DIGESTS, &need(algorithm.identified())?.0)?;
    let derivation = Derivation {
        digest,
        salt: need(salt.bytes())?,
        iterations: count.first().map_or(Ok(1), iterations)?,
    };

    let is_intact = encodings(password)
        .filter_map(|password| {
            digest.hmac(&derivation.derive(&password, Purpose::Mac, digest.output_bytes())?, content)
        })
        .any(|computed| verify_slices_are_equal(&computed, &stored).is_ok());
    if is_intact { Ok(()) } else { Err(Failure::WrongPassword) }
}

/// The password encodings to try: NUL-terminated UTF-16BE and, for an empty password, also an empty byte string,
/// which some tools use.
fn encodings(password: &str) -> impl Iterator<Item = Vec<u8>> {
    let terminated = password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
    std::iter::once(terminated).chain(password.is_empty().then(Vec::new))
}

#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// The key derivation of RFC 7292, appendix B.2, which AWS-LC does not export.
struct Derivation {
    digest: Digest,
    salt: Vec<u8>,
    iterations: u32,
}

impl Derivation {
    fn derive(&self, password: &[u8], purpose: Purpose, length: usize) -> Option<Vec<u8>> {
        let block = self.digest.block_bytes();
        let to_blocks = |bytes: &[u8]| {
            Vec::from_iter(bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)))
        };
        let prefix = vec![purpose as u8; block];
        let mut input = [to_blocks(&self.salt), to_blocks(password)].concat();

        let mut output = Vec::new();
        while output.len() < length {
            let hash = self.digest.iterate(&[prefix.as_slice(), &input].concat(), self.iterations)?;
            let addend = to_blocks(&hash);
            for chunk in input.chunks_mut(block) {
                let mut carry = 1;
                for (byte, added) in chunk.iter_mut().zip(&addend).rev() {
                    let sum = u16::from(*byte) + u16::from(*added) + carry;
                    *byte = sum as u8;
                    carry = sum >> 8;
                }
            }
            output.extend(hash);
        }
        output.truncate(length);
        Some(output)
    }
}
