//! The rules for the name of a new topic.

use kafka_protocol::ResponseError;
use wire::ids::TopicName;

use super::draft::{ApiError, Draft};
use crate::image::MetadataImage;

/// The maximum length of a topic name. It leaves room for the partition suffix in the name of a partition directory.
const NAME_BYTES_MAX: usize = 249;
/// The topic name of the metadata log. Clients cannot create a topic with this name, because its partition 0 would
/// use the same directory as the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The characters that collide in topic names, because Kafka's metric names replace `.` with `_`.
const SEPARATORS: [char; 2] = ['.', '_'];

/// Checks the characters and the length.
pub(super) fn check_syntax(name: &str) -> Result<(), ApiError> {
    if TopicName::is_valid(name) {
        return Ok(());
    }
    let message = format!(
        "`{name}` is not a valid topic name: use up to {NAME_BYTES_MAX} of a-z, A-Z, 0-9, `.`, `_` and `-`"
    );
    Err(ApiError::new(ResponseError::InvalidTopicException, message))
}

pub(super) fn check_name(draft: &Draft<'_>, name: &str) -> Result<(), ApiError> {
    check_syntax(name)?;
    if name == METADATA_TOPIC {
        return Err(ApiError::new(ResponseError::InvalidRequest, format!("the name {name} is reserved")));
    }
    if draft.image().topic(name).is_some() {
        return Err(ApiError::new(ResponseError::TopicAlreadyExists, format!("topic {name} exists already")));
    }
    match colliding(draft.image(), "", name) {
        Some(other) => {
            let message = format!("topic {name} differs from {other} only by `.` and `_`");
            Err(ApiError::new(ResponseError::InvalidTopicException, message))
        }
        None => Ok(()),
    }
}

/// Finds an existing topic named `prefix` + `rest`, treating `.` and `_` in `rest` as equal. The search follows
/// only prefixes of existing names, so it does not visit every topic.
fn colliding(image: &MetadataImage, prefix: &str, rest: &str) -> Option<String> {
    let Some((word, rest)) = rest.split_once(SEPARATORS) else {
        return Some(format!("{prefix}{rest}")).filter(|name| image.topic(name).is_some());
    };
    let is_used = |prefix: &String| {
        image.topics_from(prefix).next().is_some_and(|topic| topic.name.as_str().starts_with(prefix.as_str()))
    };
    let prefixes = SEPARATORS.map(|separator| format!("{prefix}{word}{separator}"));
    prefixes.into_iter().filter(is_used).find_map(|prefix| colliding(image, &prefix, rest))
}

#[cfg(test)]
mod tests {
    use wire::ids::TopicId;
    use wire::records::metadata::TopicRecord;

    use super::*;

    #[test]
    fn only_names_that_differ_in_separators_collide() {
        let mut image = MetadataImage::default();
        for name in ["a.b_c", "a_b", "a_b_d"] {
            image.apply(TopicRecord { name: name.into(), topic_id: TopicId::random() }.into());
        }
        assert_eq!(colliding(&image, "", "a_b.c").as_deref(), Some("a.b_c"));
        assert_eq!(colliding(&image, "", "a.b").as_deref(), Some("a_b"));
        for name in ["a-b", "a_b_", "a.b.e", "ab", &"_".repeat(249)] {
            assert_eq!(colliding(&image, "", name), None, "{name}");
        }
    }
}
