//! The JVM options of this process's environment.

use super::key::{ConfigError, Properties};

/// Adds the JVM options that Kafka would get from the environment, for the crate `security` to honour or refuse.
/// Their values may be passwords.
pub(crate) fn with_jvm_options(properties: &Properties) -> Result<Properties, ConfigError> {
    let variable = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
    let options = security::jvm::settings(variable);
    let options = options.map_err(|error| ConfigError::new(error.variable, "[hidden]", error.to_string()))?;
    Ok(properties.clone().into_iter().chain(options).collect())
}
