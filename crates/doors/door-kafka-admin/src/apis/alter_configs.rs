//! AlterConfigs, versions 0 to 2.
//!
//! - As in Kafka, the settings that a request leaves out are reset. Hark's own settings are the exception: `hark.mode`,
//!   `hark.retention.policy` and `hark.key.order` keep their values.
//! - The settings of brokers are read-only.

use door_kafka::error::status;
use door_kafka::session::Context;
use kafka_protocol::messages::alter_configs_request::AlterableConfig;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::configs::alter::{OmittedSettings, ResourceChanges, SET, alter_all};
use crate::items::intent;

pub(super) async fn handle(cx: &Context, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let change = |it: AlterableConfig| (it.name, SET, it.value);
    let alterations = request
        .resources
        .into_iter()
        .map(|resource| ResourceChanges {
            kind: resource.resource_type,
            name: resource.resource_name,
            changes: resource.configs.into_iter().map(change).collect(),
        });
    let alterations = alterations.collect();
    let intent = intent(request.validate_only);
    let outcomes = alter_all(cx, alterations, OmittedSettings::Reset, intent).await;
    let rows = outcomes.into_iter().map(|(alteration, outcome)| {
        let (code, message) = status(&outcome);
        AlterConfigsResourceResponse::default()
            .with_resource_type(alteration.kind)
            .with_resource_name(alteration.name)
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterConfigsResponse::default().with_responses(rows.collect())
}
