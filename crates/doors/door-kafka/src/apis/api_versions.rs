//! ApiVersions, versions 0 to 4.
//!
//! Every client is offered the whole API table. From version 3 on, the response also lists the features in `FEATURES`.

use std::future::{Ready, ready};
use std::sync::atomic::Ordering;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use super::{Api, ApiTable, DATA_APIS};
use crate::session::Context;

/// The client libraries that interpret the base offset -1 as "unknown" for every record of the batch. Other libraries
/// add each record's index to the -1.
const KNOW_UNKNOWN_OFFSETS: [&str; 2] = ["apache-kafka-java", "kafka-python"];
/// The announced features, each with its level.
const FEATURES: [(&str, i16); 3] = [
    ("group.version", 1),
    ("share.version", 1),
    ("transaction.version", 2),
];

pub(super) fn handle(cx: &Context, request: ApiVersionsRequest) -> Ready<ApiVersionsResponse> {
    if KNOW_UNKNOWN_OFFSETS.contains(&request.client_software_name.as_str()) {
        cx.session
            .knows_unknown_offsets
            .store(true, Ordering::Relaxed);
    }
    ready(respond(cx.session.apis, cx.version, request))
}

pub(crate) fn respond(
    served: ApiTable,
    version: i16,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let software = [
        request.client_software_name,
        request.client_software_version,
    ];
    let response = ApiVersionsResponse::default();
    if version >= 3 && !software.iter().all(|text| is_software_name(text)) {
        return response.with_error_code(ResponseError::InvalidRequest.code());
    }

    let mut apis = Vec::<ApiVersion>::new();
    for api in served.all() {
        let by_key = apis.partition_point(|it| it.api_key < api.key);
        apis.insert(by_key, advertised(api));
    }

    let supported = FEATURES.map(|(name, level)| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_static_str(name))
            .with_min_version(1)
            .with_max_version(level)
    });
    let finalized = FEATURES.map(|(name, level)| {
        FinalizedFeatureKey::default()
            .with_name(StrBytes::from_static_str(name))
            .with_min_version_level(level)
            .with_max_version_level(level)
    });

    if version >= 3 {
        response
            .with_supported_features(supported.into())
            .with_finalized_features_epoch(0)
            .with_finalized_features(finalized.into())
    } else {
        response
    }
    .with_api_keys(apis)
}

/// Returns the response to an `ApiVersions` request whose version is too new. It tells the client which version to use
/// instead (KIP-511).
pub(crate) fn unsupported() -> ApiVersionsResponse {
    let own = DATA_APIS
        .iter()
        .filter(|api| api.key == ApiKey::ApiVersions as i16);
    ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(own.map(advertised).collect())
}

fn advertised(api: &Api) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key)
        .with_min_version(*api.versions.start())
        .with_max_version(*api.versions.end())
}

/// Accepts letters and digits, with dots and hyphens between them (KIP-511).
fn is_software_name(text: &str) -> bool {
    let is_alphanumeric = |it: char| it.is_ascii_alphanumeric();
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text
            .chars()
            .all(|it| is_alphanumeric(it) || it == '.' || it == '-')
}
