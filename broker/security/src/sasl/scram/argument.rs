//! The argument of `format --add-scram`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use wire::records::metadata::UserScramCredentialRecord;

use super::{SCRAM_ITERATIONS, ScramHash, random_text};
use crate::sasl::{Mechanism, SettingError};

const FORM: &str = "SCRAM-SHA-256=[name=NAME,password=PASSWORD] is expected, or the same with SCRAM-SHA-512";
const FIELDS: [&str; 5] = ["name", "password", "iterations", "salt", "saltedpassword"];

/// Parses `MECHANISM=[name=..,password=..]`, which may also have `iterations`, `salt` and `saltedpassword`.
///
/// # Errors
/// When the argument is invalid. The error does not quote it, because it contains a password.
pub fn parse_scram_argument(argument: &str) -> Result<UserScramCredentialRecord, SettingError> {
    parse(argument)
        .map_err(|reason| SettingError { key: "--add-scram".to_owned(), reason: reason.to_owned() })
}

fn parse(argument: &str) -> Result<UserScramCredentialRecord, &'static str> {
    let (mechanism, list) =
        argument.trim().strip_suffix(']').and_then(|text| text.split_once("=[")).ok_or(FORM)?;
    let hash = match Mechanism::from_name(mechanism) {
        Some(Mechanism::ScramSha256) => ScramHash::Sha256,
        Some(Mechanism::ScramSha512) => ScramHash::Sha512,
        _ => return Err(FORM),
    };
    let fields = fields(list)?;
    let field = |name| fields.get(name).copied().filter(|value| !value.is_empty());
    let bytes = |name| field(name).map(|text| STANDARD.decode(text)).transpose();
    let name = field("name").ok_or("name is missing")?;
    let iterations = field("iterations").map_or(Some(*SCRAM_ITERATIONS.start()), |text| text.parse().ok());
    let iterations = iterations.filter(|count| SCRAM_ITERATIONS.contains(count));
    let iterations = iterations.ok_or("iterations must be from 4096 to 16384")?;
    let salt = bytes("salt").map_err(|_| "salt is not Base64")?;
    let salted = bytes("saltedpassword").map_err(|_| "saltedpassword is not Base64")?;
    let (salted, salt) = match (field("password"), salted, salt) {
        (Some(password), _, salt) => {
            let salt = salt.unwrap_or_else(|| random_text().into());
            (hash.salted_password(password, &salt, iterations), salt)
        }
        (None, Some(salted), Some(salt)) => (salted, salt),
        _ => return Err("password, or saltedpassword with salt, is missing"),
    };
    Ok(hash.credential(name, &salted, &salt, iterations))
}

fn fields(list: &str) -> Result<BTreeMap<&str, &str>, &'static str> {
    let fields = list.split(',').map(|field| {
        let (name, value) = field.split_once('=').filter(|(name, _)| FIELDS.contains(&name.trim())).ok_or(
            "the fields are name, password, iterations, salt and saltedpassword, and no value may contain a comma",
        )?;
        Ok((name.trim(), value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value)))
    });
    fields.collect()
}
