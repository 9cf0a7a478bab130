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
        let acls = self.topic_names_in_acls(Some(UNLISTED_NAME)).await;
        if acls.is_err_and(|error| error.code() == Some(ResponseError::SecurityDisabled)) {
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

    /// Whether a topic could exist that the user may not describe. It tries one name for each set of ACLs that can
    /// apply to a topic.
    async fn may_hide_topics(&self) -> bool {
        // This name comes first and alone, because the broker logs each denial.
        if !self.undescribable([UNLISTED_NAME.to_owned()]).await.is_empty() {
            return true;
        }
        match self.topic_names_in_acls(None).await {
            Ok(names) => !self.undescribable(names).await.is_empty(),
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

    /// The topic names that ACLs have, and a longer name for each prefix. With `only`, it looks for just that name.
    async fn topic_names_in_acls(&self, only: Option<&str>) -> Result<Vec<String>, Error> {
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
            let mut names = Vec::new();
            for resource in response.resources {
                names.push(resource.resource_name.to_string());
                if resource.pattern_type == PatternType::Prefixed.code() {
                    names.push(format!("{}{UNLISTED_NAME}", resource.resource_name));
                }
            }
            names.retain(|name| TopicName::is_valid(name));
            Ok(names)
        })
        .await
    }
}
