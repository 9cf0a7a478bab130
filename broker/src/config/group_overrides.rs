//! The dynamic configs that override a broker's static values for one group.

use std::str::FromStr;

use metadata::MetadataImage;
use metadata::image::ConfigResource;
use wire::ids::BrokerId;

use super::group_key;
use super::key::items;

/// Resolves a group's dynamic configs. The group's own value takes precedence, then this broker's, then the
/// cluster-wide default.
pub(crate) struct GroupOverrides<'a> {
    image: &'a MetadataImage,
    group: ConfigResource,
    broker: BrokerId,
}

impl<'a> GroupOverrides<'a> {
    pub(crate) fn new(image: &'a MetadataImage, group_id: &str, broker: BrokerId) -> Self {
        Self { image, group: ConfigResource::Group(group_id.to_owned()), broker }
    }

    /// The dynamic value of a group's key, or of the broker key that supplies its default.
    pub(crate) fn text(&self, key: &str) -> Option<&'a str> {
        let inherited = || self.broker_text(group_key(key)?.synonyms.first()?.0);
        self.image.config(&self.group, key).map(str::trim).or_else(inherited)
    }

    /// The dynamic value of a broker's key.
    pub(crate) fn broker_text(&self, key: &str) -> Option<&'a str> {
        let mut levels = [Some(self.broker), None].into_iter().map(ConfigResource::Broker);
        levels.find_map(|level| self.image.config(&level, key)).map(str::trim)
    }

    pub(crate) fn get<T: FromStr>(&self, key: &str, static_value: T) -> T {
        self.text(key).and_then(|value| value.to_ascii_lowercase().parse().ok()).unwrap_or(static_value)
    }

    pub(crate) fn list(&self, key: &str, static_value: &[String]) -> Vec<String> {
        self.text(key)
            .map_or_else(|| static_value.to_vec(), |value| items(value).map(str::to_owned).collect())
    }
}
