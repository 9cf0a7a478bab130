//! Describes the TLS and SASL configs in DescribeConfigs. Secret values are omitted, from synonyms as well.

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::protocol::StrBytes;

use super::View;
use crate::config::{Key, LISTENER, Setting, Source, is_sensitive, listener_key};

/// The protocol's code for the config type `PASSWORD`.
const PASSWORD: i8 = 9;

impl View<'_> {
    /// Describes all unprefixed TLS and SASL keys, and the listener-prefixed keys that are set.
    pub(super) fn listener_keys(&self) -> Vec<DescribeConfigsResourceResult> {
        let set = self.levels.file.keys().chain(self.levels.broker.keys()).map(String::as_str);
        let names: BTreeSet<&str> = LISTENER.iter().map(|key| key.name).chain(set).collect();
        names.into_iter().filter_map(|name| Some(self.listener_result(name, listener_key(name)?))).collect()
    }

    fn listener_result(&self, name: &str, key: &'static Key) -> DescribeConfigsResourceResult {
        let levels = [(&self.levels.broker, Source::Broker), (&self.levels.file, Source::File)];
        let own = levels.into_iter().filter(|_| name != key.name).filter_map(|(level, source)| {
            Some(Setting { key: key.name, value: Some(level.get(name)?.clone()), source })
        });
        let own = own.collect::<Vec<_>>();
        let mut entry = self.levels.broker_entry(key);
        let prefixed = own.len();
        entry.settings.splice(0..0, own);
        // Hide a URL that contains `@`, because it may include a password.
        let has_user = |setting: &Setting| setting.value.as_ref().is_some_and(|url| url.contains('@'));
        let is_secret = is_sensitive(name) || (name.ends_with(".url") && entry.settings.iter().any(has_user));
        if is_secret {
            entry.settings.iter_mut().for_each(|setting| setting.value = None);
        }
        entry.value = entry.settings.first().and_then(|setting| setting.value.clone());
        let name = StrBytes::from_string(name.to_owned());
        let mut result = self.result(key, entry).with_name(name.clone()).with_is_sensitive(is_secret);
        result.synonyms.iter_mut().take(prefixed).for_each(|synonym| synonym.name = name.clone());
        if is_secret { result.with_config_type(PASSWORD) } else { result }
    }
}
