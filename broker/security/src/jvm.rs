//! Reads Kafka's JVM options from environment variables such as `KAFKA_OPTS`. An option that affects security is
//! either applied or rejected with an error, and is never silently ignored.
//!
//! A system property `NAME` is stored as the setting `-DNAME`, so that it cannot collide with a Kafka config key.

use std::collections::BTreeMap;

type Settings = BTreeMap<String, String>;

/// The setting with the path of the JVM's default trust store.
pub const TRUST_STORE: &str = "-Djavax.net.ssl.trustStore";
pub(crate) const TRUST_STORE_PASSWORD: &str = "-Djavax.net.ssl.trustStorePassword";
pub(crate) const JAAS_FILE: &str = "-Djava.security.auth.login.config";

/// The environment variables that hold JVM options, lowest precedence first. The JVM itself reads those with
/// `JAVA` in their name; Kafka's start scripts read the others.
const VARIABLES: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// Prefixes of the JVM options that name a file with further options or security properties.
const INDIRECT: [&str; 3] = ["@", "-XX:VMOptionsFile", "-Djava.security.properties"];
/// Prefixes of the JVM options that restrict which peers Java's TLS accepts.
const TLS_RESTRICTIONS: [&str; 10] = [
    "-Dcom.redhat.fips",
    "-Dcom.sun.net.ssl.checkRevocation",
    "-Djdk.certpath.",
    "-Djdk.tls.client.",
    "-Djdk.tls.disabledAlgorithms",
    "-Djdk.tls.maxCertificateChainLength",
    "-Djdk.tls.maxHandshakeMessageSize",
    "-Djdk.tls.namedGroups",
    "-Djdk.tls.server.",
    "-Docsp.",
];
/// Suffixes of JVM options that are safe to ignore although they start with a prefix in `TLS_RESTRICTIONS`, because
/// they do not affect which TLS peers are accepted. `.protocols` is among them because Kafka overrides it with
/// `ssl.enabled.protocols`.
const HARMLESS: [&str; 5] = [
    ".protocols",
    "disableExtensions",
    "enableCAExtension",
    "enableSessionTicketExtension",
    "enableStatusRequestExtension",
];

/// JVM options that restrict TLS only when set to the value given here.
const RESTRICTING_VALUES: [(&str, &str); 2] =
    [("-Djavax.net.ssl.trustStoreType", "PKCS11"), ("-Djdk.tls.allowLegacyMasterSecret", "false")];

/// An environment variable whose JVM options cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has an unclosed quote, so its JVM options cannot be read")]
#[non_exhaustive]
pub struct OptionsError {
    /// The variable's name.
    pub variable: &'static str,
}

/// Whether a setting comes from a JVM option.
#[must_use]
pub fn is_option(key: &str) -> bool {
    key.starts_with(['-', '@'])
}

/// The JVM options of the environment, as settings for [`tls`](crate::tls) and [`sasl`](crate::sasl). `variable`
/// gives the value of an environment variable.
///
/// # Errors
/// When a variable has an unclosed quote.
pub fn settings(variable: impl Fn(&str) -> Option<String>) -> Result<Settings, OptionsError> {
    let mut settings = Settings::new();
    settings.extend(variable("HOME").map(|home| ("-Duser.home".to_owned(), home)));
    settings.extend(variable("USER").map(|user| ("-Duser.name".to_owned(), user)));
    for name in VARIABLES {
        let text = variable(name).unwrap_or_default();
        for word in split(name, &text).ok_or(OptionsError { variable: name })? {
            let (key, value) = word.split_once('=').unwrap_or((&word, ""));
            if key.starts_with("-D") || INDIRECT.iter().any(|option| key.starts_with(option)) {
                settings.insert(key.to_owned(), value.to_owned());
            }
        }
    }
    Ok(settings)
}

/// Splits the value `text` of an environment variable into JVM options. Returns `None` for an unclosed quote. The JVM
/// interprets quotes in its own variables, such as `JAVA_TOOL_OPTIONS`, so they are removed there. Kafka's scripts
/// pass quotes in variables such as `KAFKA_OPTS` through literally, so they are kept, since they may be part of a
/// password. However, if such a variable quotes a whole option or the JAAS file's path, literal quotes could never
/// work, so they are removed.
fn split(variable: &str, text: &str) -> Option<Vec<String>> {
    const QUOTES: [char; 2] = ['"', '\''];
    let is_quoted =
        |word: &str| word.trim_start_matches(JAAS_FILE).trim_start_matches('=').starts_with(QUOTES);
    if !variable.contains("JAVA") && !text.split_ascii_whitespace().any(is_quoted) {
        return Some(text.split_ascii_whitespace().map(str::to_owned).collect());
    }

    let mut words = vec![String::new()];
    let mut open_quote = None;
    for letter in text.chars() {
        match open_quote {
            Some(quote) if quote == letter => open_quote = None,
            None if QUOTES.contains(&letter) => open_quote = Some(letter),
            None if letter.is_ascii_whitespace() => words.push(String::new()),
            _ => words.last_mut()?.push(letter),
        }
    }
    match (open_quote, &words[..]) {
        (Some(_), _) => None,
        // Split again if the whole value was quoted. Env files and Docker Compose lists leave such quotes in
        // place.
        (None, [all]) if !variable.contains("JAVA") && all.contains(" -") => split(variable, all),
        (None, _) => Some(words),
    }
}

/// Finds a JVM option that names a file of further options or security properties. Plimsoll does not read such files,
/// so callers reject the option instead of silently ignoring any security settings in the file.
pub(crate) fn indirect(settings: &Settings) -> Option<&str> {
    settings.keys().map(String::as_str).find(|key| INDIRECT.iter().any(|option| key.starts_with(option)))
}

/// Finds a JVM option that could make Java reject a TLS peer that this crate accepts.
pub(crate) fn tls_restriction(settings: &Settings) -> Option<&str> {
    let restricts = |(key, value): &(&String, &String)| {
        if let Some((_, restricting)) = RESTRICTING_VALUES.iter().find(|(option, _)| option == key) {
            return value.eq_ignore_ascii_case(restricting);
        }
        TLS_RESTRICTIONS.iter().any(|option| key.starts_with(option))
            && !HARMLESS.iter().any(|ending| key.ends_with(ending))
            && !value.eq_ignore_ascii_case("false")
    };
    indirect(settings).or_else(|| settings.iter().find(restricts).map(|(key, _)| key.as_str()))
}

/// The value of a system property.
pub(crate) fn property<'a>(settings: &'a Settings, name: &str) -> Option<&'a str> {
    settings.get(&format!("-D{name}")).map(String::as_str)
}

/// Whether the list-valued system property `name` contains `item`; `None` if the property is not set.
pub(crate) fn lists(settings: &Settings, name: &str, item: &str) -> Option<bool> {
    property(settings, name).map(|list| list.split(',').any(|listed| listed.trim() == item))
}

/// Replaces each `${name}` with the value of that system property, as Java's `PropertyExpander` does. If a property
/// is not set, returns its name as the error.
pub(crate) fn expand<'a>(settings: &Settings, text: &'a str) -> Result<String, &'a str> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        // Java leaves `${{name}}` and an unterminated placeholder unexpanded.
        let is_kept = after.starts_with('{');
        let Some((name, after)) = after.split_once(if is_kept { "}}" } else { "}" }) else { break };
        expanded.push_str(before);
        match name {
            _ if is_kept => expanded.extend(["${", name, "}}"]),
            "/" | "file.separator" => expanded.push('/'),
            _ => {
                let value = property(settings, name).map(str::to_owned).or_else(|| built_in(name));
                expanded.push_str(&value.ok_or(name)?);
            }
        }
        rest = after;
    }
    Ok(expanded + rest)
}

/// The value that the JVM gives a system property on Linux.
fn built_in(name: &str) -> Option<String> {
    match name {
        "java.io.tmpdir" => Some("/tmp".to_owned()),
        "line.separator" => Some("\n".to_owned()),
        "path.separator" => Some(":".to_owned()),
        "user.dir" => std::env::current_dir().ok()?.into_os_string().into_string().ok(),
        _ => None,
    }
}
