//! Finds out whether ACLs have filtered a listing of topics. Brokers omit the topics that the user may not describe,
//! and do not say so.

use std::collections::{BTreeSet, HashSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeAclsRequest;
use security::acl::{AclFilter, PatternType, ResourceType};
use wire::ids::{BrokerId, TopicName};

use super::{Admin, Error, Route, Topic, check, text};
use crate::terminal::Failures;

/// A topic name that no ACL is likely to have.
const UNLISTED_NAME: &str = "plimsoll-probe-of-the-acls";

impl Admin {
    /// Names the topics that have replicas on `brokers` but are missing from `listed` because ACLs hide them. If a
    /// broker cannot list its replicas, and ACLs could hide a topic, it names that broker. The result is empty only
    /// if the listing is known to be complete.
    pub async fn hidden_topics(
        &self,
        listed: &[Topic],
        brokers: impl IntoIterator<Item = BrokerId>,
    ) -> Failures {
        let mut hidden = Failures::default();
        if !self.has_authorizer().await {
            return hidden;
        }

        // DescribeLogDirs is not filtered by topic.
        let listed: HashSet<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
        let mut unlisted = BTreeSet::new();
        let mut unsearched = BTreeSet::new();
        for (broker, directories) in self.log_dirs(brokers).await {
            if !directories.as_ref().is_ok_and(|all| all.iter().all(|it| it.error.is_none())) {
                unsearched.insert(broker);
            }
            let replicas = directories.into_iter().flatten().flat_map(|directory| directory.replicas);
            let topics = replicas.map(|replica| replica.partition.topic.to_string());
            unlisted.extend(topics.filter(|topic| !listed.contains(topic.as_str())));
        }

        for topic in self.undescribable(unlisted).await {
            hidden.add(format_args!("topic {topic}"), "hidden, because no ACL allows Describe on it");
        }
        if !unsearched.is_empty() && self.may_hide_topics().await {
            let cause = "its replicas cannot be listed, and ACLs may hide some topics from this user";
            hidden.extend(unsearched.iter().map(|broker| (format!("broker {broker}"), cause)));
        }
        hidden
    }

    async fn has_authorizer(&self) -> bool {
        let acls = self.topic_patterns(Some(UNLISTED_NAME)).await;
        !acls.is_err_and(|error| error.code() == Some(ResponseError::SecurityDisabled))
    }

    /// Whether a topic could exist that the user may not describe.
    pub(crate) async fn may_hide_topics(&self) -> bool {
        if !self.has_authorizer().await {
            return false;
        }
        // This name comes first and alone, because the broker logs each denial.
        if !self.undescribable([UNLISTED_NAME.to_owned()]).await.is_empty() {
            return true;
        }
        match self.topic_patterns(None).await {
            Ok(patterns) => !self.undescribable(patterns.probes()).await.is_empty(),
            Err(_) => true,
        }
    }

    /// The names that are not known to be visible. A topic that does not exist is visible if the broker says so.
    async fn undescribable(&self, names: impl IntoIterator<Item = String>) -> Vec<String> {
        let is_absent = |error: &Error| error.code() == Some(ResponseError::UnknownTopicOrPartition);
        let described = self.topics(names).await.into_iter();
        let refused = described.filter(|(_, topic)| topic.as_ref().is_err_and(|error| !is_absent(error)));
        refused.map(|(name, _)| name).collect()
    }

    /// The patterns of the ACLs on topics. With `only`, it looks for just that name.
    async fn topic_patterns(&self, only: Option<&str>) -> Result<Patterns, Error> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ResourceType::Topic.code())
            .with_resource_name_filter(only.map(text))
            .with_pattern_type_filter(AclFilter::ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(AclFilter::ANY)
            .with_permission_type(AclFilter::ANY);
        self.call(Route::Any, request, |response| {
            check(response.error_code, response.error_message.as_deref())?;
            let mut patterns = Patterns::default();
            for resource in response.resources {
                let is_prefix = resource.pattern_type == PatternType::Prefixed.code();
                let names = if is_prefix { &mut patterns.prefixes } else { &mut patterns.literals };
                names.insert(resource.resource_name.to_string());
            }
            Ok(patterns)
        })
        .await
    }
}

/// The resource names of ACLs.
#[derive(Default)]
struct Patterns {
    literals: BTreeSet<String>,
    prefixes: BTreeSet<String>,
}

impl Patterns {
    /// One topic name for each set of ACLs that can apply to a topic: each pattern's own name, and for each prefix and
    /// the empty one a name that no longer prefix matches.
    fn probes(&self) -> Vec<String> {
        let beyond = |prefix: &str| {
            let letters = ('0'..='9').chain('a'..='z').chain('A'..='Z').chain(['-', '.', '_']);
            letters.map(|letter| format!("{prefix}{letter}{UNLISTED_NAME}")).find(|name| {
                let mut longer = (prefix.len() + 1..=name.len()).filter_map(|length| name.get(..length));
                !longer.any(|start| self.prefixes.contains(start))
            })
        };
        let unmatched = self.prefixes.iter().map(String::as_str).chain([""]).filter_map(beyond);
        let names = self.literals.iter().chain(&self.prefixes).cloned().chain(unmatched);
        names.filter(|name| TopicName::is_valid(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_probe_escapes_every_prefix() {
        let prefixes = ["0", "1p", "plimsoll-", "x", "x0"];
        let probes =
            Patterns { prefixes: prefixes.map(str::to_owned).into(), ..Patterns::default() }.probes();
        assert!(probes.iter().any(|name| prefixes.iter().all(|prefix| !name.starts_with(prefix))));
        assert!(probes.iter().any(|name| name.len() > 2 && name.starts_with('x') && !name.starts_with("x0")));
    }
}
