//! Describes and upgrades the cluster's finalized feature levels, such as `metadata.version` (KIP-584).

use super::Admin;
use crate::ClientError;
use crate::wire::millis_on_wire;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{ApiVersionsRequest, StrBytes, UpdateFeaturesRequest};
use runtime::time;

impl Admin {
    /// Returns the finalized level of a feature from any broker (ApiVersions), or 0 if the feature is not finalized.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn finalized_level(&self, name: &str) -> Result<i16, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("gregor"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let response = self.call(&request, time::now() + self.timeout).await?;
        let finalized = response.finalized_features.iter().find(|feature| feature.name.as_str() == name);
        Ok(finalized.map_or(0, |feature| feature.max_version_level))
    }

    /// Upgrades the finalized levels of features, all or none (UpdateFeatures). With `validate_only`, only validates
    /// the upgrade.
    ///
    /// # Errors
    /// `INVALID_UPDATE_VERSION`, which names the node that does not support the level, or when no broker responds.
    pub async fn upgrade_features(&self, levels: &[(&str, i16)], validate_only: bool) -> Result<(), ClientError> {
        let update = |&(name, level): &(&str, i16)| {
            FeatureUpdateKey::default().with_feature(name.to_owned().into()).with_max_version_level(level)
        };
        let request = UpdateFeaturesRequest::default()
            .with_feature_updates(levels.iter().map(update).collect())
            .with_validate_only(validate_only)
            .with_timeout_ms(millis_on_wire(self.timeout));
        let response = self.call(&request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        response
            .results
            .iter()
            .try_for_each(|result| ClientError::check(result.error_code, result.error_message.as_deref()))
    }
}
