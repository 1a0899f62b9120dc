//! Pure. IncrementalAlterConfigs (44): a client changes individual dynamic configs of resources.

use super::alter_configs::config_operation;
use crate::control::alter_configs::incremental_alter;
use protocol::messages::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    incremental_alter_configs_response::AlterConfigsResourceResponse,
};

config_operation!(
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
    AlterConfigsResourceResponse,
    incremental_alter
);
