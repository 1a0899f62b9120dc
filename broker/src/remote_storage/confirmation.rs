//! Records in the metadata that all partitions of a topic have a manifest, after tiered storage was enabled for it.
//!
//! A leader whose log starts above offset 0 may find no manifest. Either the topic has only just been tiered, and
//! retention has deleted the earlier records. Or they are offloaded, and this broker looks into the wrong store, where a
//! new manifest would hide them. The confirmation tells the two apart: leaders create manifests only before it, and
//! copy segments only after it. A topic that is tiered from its creation needs none.

use super::{RemoteError, RemoteStorage};
use crate::{controller_link::ControllerLink, forwarding};
use metadata::config::tiering::{self, TopicFolder};
use metadata::config::topic_keys;
use metadata::image::{Image, TopicImage};
use protocol::error_code::ErrorCode;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use runtime::{mutated, time};
use std::sync::Arc;

const VERSION: i16 = 1;
const TOPIC_RESOURCE: i8 = 2;

#[derive(Debug, thiserror::Error)]
enum ConfirmationError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error("the request to the controller failed with {0}")]
    Forwarding(ErrorCode),
    #[error("the controller responded with {code}: {message}")]
    Rejected { code: ErrorCode, message: String },
}

/// Confirms each topic that waits for it and has all its manifests.
pub(super) async fn confirm_topics(remote: &RemoteStorage, controllers: &Arc<ControllerLink>, image: &Image) {
    for topic in image.topics() {
        if let Some(folder) = TopicFolder::of(image, topic)
            && !tiering::is_confirmed(image, &topic.name)
            // Its operator has yet to reach a later generation, and would delete what this one has offloaded.
            && remote.check_not_forgotten(image, topic.id).is_ok()
            && let Err(error) = confirm(remote, controllers, topic, folder).await
        {
            tracing::warn!(topic = %topic.name, %error, "broker cannot finish enabling tiered storage");
        }
    }
}

async fn confirm(
    remote: &RemoteStorage,
    controllers: &Arc<ControllerLink>,
    topic: &TopicImage,
    folder: TopicFolder,
) -> Result<(), ConfirmationError> {
    let is_ready = has_all_manifests(remote, folder, topic.partition_count()).await?;
    if !mutated!("tiering-is-confirmed-early", is_ready, true) {
        return Ok(());
    }

    let config = AlterableConfig::default()
        .with_name(topic_keys::GREGOR_REMOTE_STORAGE_CONFIRMED.name().into())
        .with_value(Some(folder.generation.to_string().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(topic.name.to_string().into())
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

    let deadline = time::now() + remote.request_timeout;
    let sent = forwarding::to_controller(controllers, None, VERSION, &request, deadline).await;
    let (response, _) = sent.map_err(ConfirmationError::Forwarding)?;
    match response.responses.iter().find(|result| result.error_code != ErrorCode::None.code()) {
        Some(result) => Err(ConfirmationError::Rejected {
            code: ErrorCode::from_wire(result.error_code),
            message: result.error_message.as_deref().unwrap_or_default().to_owned(),
        }),
        None => Ok(()),
    }
}

async fn has_all_manifests(
    remote: &RemoteStorage,
    folder: TopicFolder,
    partition_count: usize,
) -> Result<bool, RemoteError> {
    // While a partition is offline, this is the only request. It is no proof: a failed write can leave an empty directory.
    let path = folder.to_string();
    if remote.list(&path).await?.folders.len() < partition_count {
        return Ok(false);
    }

    for index in 0..partition_count {
        let partition = format!("{path}/{index}");
        if remote.read_manifest(&partition).await?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}
