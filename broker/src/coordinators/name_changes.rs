//! The latest changes of the set of topic names, so that a regex subscription need not list all topics.

use std::collections::VecDeque;

use metadata::MetadataImage;
use metadata::image::TopicNames;
use wire::ids::TopicName;

/// A group that has missed more changes than this lists all topics.
const CHANGES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct NameChanges {
    known: TopicNames,
    /// The metadata offset of `known`.
    version: i64,
    /// Each name with the version in which its change was noticed, oldest first.
    changes: VecDeque<(i64, TopicName)>,
    /// `changes` has all that were noticed after this version.
    complete_after: i64,
}

impl NameChanges {
    /// Notes the changes up to `image`, which is of `version`.
    pub(super) fn advance(&mut self, image: &MetadataImage, version: i64) {
        if version == self.version {
            return;
        }
        let names = TopicNames::of(image);
        let changed = names.changed_since(&self.known).take(CHANGES_MAX + 1);
        self.changes.extend(changed.map(|name| (version, name.clone())));
        while self.changes.len() > CHANGES_MAX
            && let Some((noticed, _)) = self.changes.pop_front()
        {
            self.complete_after = noticed;
        }
        if version < self.version || !names.has_acls_of(&self.known) {
            self.changes.clear();
            self.complete_after = version;
        }
        (self.known, self.version) = (names, version);
    }

    /// The names that changed after `version`; `None` if that is unknown, or the ACLs have changed.
    pub(super) fn since(&self, version: i64) -> Option<Vec<TopicName>> {
        if !(self.complete_after..=self.version).contains(&version) {
            return None;
        }
        let later = self.changes.iter().rev().take_while(|(noticed, _)| *noticed > version);
        Some(later.map(|(_, name)| name.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use wire::ids::TopicId;
    use wire::records::metadata::{AccessControlEntryRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    fn create(image: &mut MetadataImage, name: &str) -> TopicId {
        let topic_id = TopicId::random();
        image.apply(TopicRecord { name: name.into(), topic_id }.into());
        topic_id
    }

    #[test]
    fn it_lists_created_and_deleted_topics_or_says_that_it_cannot() {
        let (mut image, mut changes) = (MetadataImage::default(), NameChanges::default());
        let topic_id = create(&mut image, "a");
        changes.advance(&image, 1);
        changes.advance(&image, 2);
        assert_eq!([-1, 1, 3].map(|version| changes.since(version)), [None, Some(vec![]), None]);

        image.apply(RemoveTopicRecord { topic_id }.into());
        changes.advance(&image, 3);
        create(&mut image, "b");
        changes.advance(&image, 4);
        assert_eq!(changes.since(2), Some(vec!["b".into(), "a".into()]));

        image.apply(AccessControlEntryRecord::default().into());
        changes.advance(&image, 5);
        assert_eq!([4, 5].map(|version| changes.since(version)), [None, Some(vec![])]);

        (0..=CHANGES_MAX).for_each(|number| _ = create(&mut image, &format!("t{number}")));
        changes.advance(&image, 6);
        assert_eq!([5, 6].map(|version| changes.since(version)), [None, Some(vec![])]);
    }
}
