//! Debug output of the image, without secrets.

use std::fmt;

use super::{AccessImage, MetadataImage};

/// Omits all config values, because this crate does not know which configs are sensitive.
impl fmt::Debug for MetadataImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            topics,
            topic_names,
            broker_partitions: _,
            acl_index: _,
            brokers,
            controllers,
            configs,
            features,
            next_producer_id,
            access,
            removals,
        } = self;
        let keys = configs.iter().map(|(resource, configs)| (resource, Vec::from_iter(configs.keys())));
        f.debug_struct("MetadataImage")
            .field("topics", topics)
            .field("topic_names", topic_names)
            .field("brokers", brokers)
            .field("controllers", controllers)
            .field("config_keys", &Vec::from_iter(keys))
            .field("features", features)
            .field("next_producer_id", next_producer_id)
            .field("access", access)
            .field("removals", removals)
            .finish()
    }
}

/// Omits secrets. A SCRAM credential shows only its user and mechanism. A delegation token shows only its owner, and
/// not its id, because the token's password is derived from the id.
impl fmt::Debug for AccessImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rules, credentials, tokens, quotas } = self;
        f.debug_struct("AccessImage")
            .field("rules", rules)
            .field("scram_users", &Vec::from_iter(credentials.keys()))
            .field("token_owners", &Vec::from_iter(tokens.values().map(|token| &token.owner)))
            .field("quotas", quotas)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use wire::records::metadata::{ConfigRecord, DelegationTokenRecord, UserScramCredentialRecord};

    use super::*;

    #[test]
    fn credentials_tokens_and_config_values_are_left_out() {
        let mut image = MetadataImage::default();
        let secret = "hunter2";
        let salt = secret.into();
        let stored_key = secret.into();
        let server_key = secret.into();
        let name = "alice".to_owned();
        image.apply(
            UserScramCredentialRecord { name, salt, stored_key, server_key, ..Default::default() }.into(),
        );
        let owner = "User:bob".to_owned();
        let token_id = secret.to_owned();
        image.apply(DelegationTokenRecord { owner, token_id, ..Default::default() }.into());
        let name = "ssl.key.password".to_owned();
        let value = Some(secret.to_owned());
        image.apply(ConfigRecord { resource_type: 4, resource_name: "1".to_owned(), name, value }.into());
        for text in [format!("{image:?}"), format!("{image:#?}")] {
            assert!(!text.contains(secret), "{text}");
            assert!(
                ["alice", "User:bob", "ssl.key.password"].iter().all(|name| text.contains(name)),
                "{text}"
            );
        }
    }
}
