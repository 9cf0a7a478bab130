//! Publishes this broker's disk pressure levels and its planned replica move as dynamic broker configs.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use metadata::pressure::{DirectoryLevels, Level};

use super::Pressure;
use crate::lifecycle::ControllerError;

const SET: i8 = 0;
const DELETE: i8 = 1;
/// How long to wait for a change that the controller has committed to appear in this broker's metadata.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff after a failed config change. The failure may be permanent, if the controller runs a version that
/// does not know the config key.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Why a change did not take effect.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChangeError {
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Relocate(#[from] storage::RelocateError),
    #[error("the controller refused: {0} {1}")]
    Refused(ResponseError, String),
    #[error("the change has not reached this broker's metadata yet")]
    NotApplied,
}

impl ChangeError {
    pub(super) fn check(error_code: i16, message: Option<&str>) -> Result<(), Self> {
        let refused = |error| Err(Self::Refused(error, message.unwrap_or_default().to_owned()));
        ResponseError::try_from_code(error_code).map_or(Ok(()), refused)
    }
}

impl Pressure {
    pub(super) async fn publish_levels(&self) {
        let mut directories = self.directories.subscribe();
        let mut has_warned = false;
        while directories.changed().await.is_ok() {
            let levels = {
                let directories = directories.borrow_and_update();
                let short = directories.iter().filter(|it| it.level > Level::Normal && !it.is_saturated);
                DirectoryLevels(short.map(|directory| (directory.id, directory.level)).collect())
            };
            if levels == DirectoryLevels::of(&self.image(), self.node_id) {
                continue;
            }
            let value = (!levels.0.is_empty()).then(|| levels.to_string());
            let published = self.publish(DirectoryLevels::KEY, value).await;
            if let Err(error) = &published {
                if !has_warned {
                    tracing::warn!(%error, "cannot publish the watermark levels for other brokers; retrying");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            has_warned = published.is_err();
        }
    }

    /// Sets or removes a config of this broker, and waits until its metadata has the change.
    pub(super) async fn publish(&self, key: &'static str, value: Option<String>) -> Result<(), ChangeError> {
        let me = ConfigResource::Broker(Some(self.node_id));
        let config = AlterableConfig::default()
            .with_name(StrBytes::from_static_str(key))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.clone().map(StrBytes::from_string));
        let resource = AlterConfigsResource::default()
            .with_resource_type(me.kind())
            .with_resource_name(StrBytes::from_string(me.name()))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        for result in self.controllers.call(request).await?.responses {
            ChangeError::check(result.error_code, result.error_message.as_deref())?;
        }
        self.until_applied(|image| image.config(&me, key) == value.as_deref()).await
    }

    pub(super) async fn until_applied(
        &self,
        shows: impl Fn(&MetadataImage) -> bool,
    ) -> Result<(), ChangeError> {
        let mut metadata = self.metadata.clone();
        let applied = tokio::time::timeout(APPLY_TIMEOUT, metadata.wait_for(|it| shows(&it.image))).await;
        if matches!(applied, Ok(Ok(_))) { Ok(()) } else { Err(ChangeError::NotApplied) }
    }
}
