//! Reads the JVM options that are set in this process's environment variables.

use super::key::{ConfigError, Properties};

/// Returns `properties` plus the JVM options that Kafka would read from the environment, so that the `security` crate
/// can apply or reject them. The added values may contain passwords.
pub(crate) fn with_jvm_options(properties: &Properties) -> Result<Properties, ConfigError> {
    let variable = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
    let options = security::jvm::settings(variable);
    let options = options.map_err(|error| ConfigError::new(error.variable, "[hidden]", error.to_string()))?;
    Ok(properties.clone().into_iter().chain(options).collect())
}
