//! DescribeClientQuotas, versions 0 and 1.
//!
//! Hark has no quotas, so the list is always empty. `kafka-configs` asks for it before it shows SCRAM credentials.

use std::future::{Ready, ready};

use broker::{Operation, Resource};
use door_kafka::error::status;
use door_kafka::session::Context;
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::acl;

pub(super) fn handle(
    cx: &Context,
    _: DescribeClientQuotasRequest,
) -> Ready<DescribeClientQuotasResponse> {
    let allowed = cx
        .client()
        .check(Operation::DescribeConfigs, Resource::Cluster);
    let response =
        DescribeClientQuotasResponse::default().with_entries(allowed.is_ok().then(Vec::new));
    let (code, message) = status(&allowed.map_err(acl::access_error));
    ready(response.with_error_code(code).with_error_message(message))
}
