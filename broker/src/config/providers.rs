//! Resolves `${provider:path:key}` in property values, as Kafka's file, directory and environment providers do.

use std::path::{Component, Path};
use std::sync::LazyLock;

use regex::Regex;

use super::key::{Properties, items};

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

#[expect(clippy::expect_used, reason = "the pattern is constant")]
static VARIABLE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}").expect("a valid pattern"));

/// Substitutes the `${provider:path:key}` variables in `value`, or returns `None` if it has none. An unresolved
/// variable is an error, because its literal text could otherwise become a password.
pub(super) fn resolve(properties: &Properties, key: &str, value: &str) -> Result<Option<String>, String> {
    let names = properties.get("config.providers").map_or("", String::as_str);
    let mut text = String::new();
    let mut copied = 0;
    for found in VARIABLE.captures_iter(value) {
        let part = |group| found.get(group).map_or("", |part| part.as_str());
        let Some(whole) = found.get(0).filter(|_| items(names).any(|name| name == part(1))) else { continue };
        let replacement = look_up(properties, part(1), part(2), part(3));
        text.push_str(value.get(copied..whole.start()).unwrap_or_default());
        text.push_str(
            &replacement.map_err(|cause| format!("cannot resolve {} in {key}: {cause}", whole.as_str()))?,
        );
        copied = whole.end();
    }
    text.push_str(value.get(copied..).unwrap_or_default());
    // Trim the value as Kafka does, so that a password read from a file has no trailing newline.
    Ok((copied > 0).then(|| text.trim().to_owned()))
}

/// Whether a value contains a config provider variable such as `${provider:path:key}`.
pub(super) fn has_variable(value: &str) -> bool {
    VARIABLE.is_match(value)
}

fn look_up(properties: &Properties, provider: &str, path: &str, key: &str) -> Result<String, String> {
    let setting =
        |name: &str| properties.get(&format!("config.providers.{provider}.{name}")).map(|value| value.trim());
    let read = |file: &Path| {
        let escapes = file.components().any(|part| part == Component::ParentDir);
        if setting("param.allowed.paths")
            .is_some_and(|paths| escapes || !items(paths).any(|path| file.starts_with(path)))
        {
            return Err("the path is not in allowed.paths".to_owned());
        }
        std::fs::read(file).map_err(|error| error.to_string())
    };
    match setting("class").and_then(|class| class.strip_prefix(PACKAGE)) {
        Some("FileConfigProvider") => wire::properties::parse(&read(Path::new(path))?)
            .remove(key)
            .ok_or_else(|| "the file has no such key".to_owned()),
        Some("DirectoryConfigProvider") if key.contains('/') => {
            Err("the name of a file in the directory is expected".to_owned())
        }
        Some("DirectoryConfigProvider") => {
            Ok(String::from_utf8_lossy(&read(&Path::new(path).join(key))?).into_owned())
        }
        Some("EnvVarConfigProvider") => {
            let allowed =
                Regex::new(&format!("^(?:{})$", setting("param.allowlist.pattern").unwrap_or(".*")));
            let is_allowed = allowed.map_err(|error| error.to_string())?.is_match(key);
            let value = std::env::var(key).ok().filter(|_| is_allowed);
            value.ok_or_else(|| "the variable is not set, or not in allowlist.pattern".to_owned())
        }
        _ => Err(format!(
            "config.providers.{provider}.class must be Kafka's file, directory or environment provider"
        )),
    }
}
