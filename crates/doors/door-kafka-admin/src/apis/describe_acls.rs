//! DescribeAcls, versions 1 to 3.
//!
//! Unlike in Kafka, a client that may describe the cluster but not alter it sees only the rules that apply to that
//! client.

use broker::{Operation, Resource};
use door_kafka::session::Context;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use sorted::SortedSet;

use crate::acl::{self, ANY_HOST, Binding, Filter};

pub(super) async fn handle(cx: &Context, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = Filter {
        resource_type: request.resource_type_filter,
        name: request.resource_name_filter,
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter,
        host: request.host_filter,
        operation: request.operation,
        permission: request.permission_type,
    };

    let response = DescribeAclsResponse::default();
    let allowed = cx.client().check(Operation::Describe, Resource::Cluster);
    if let Err(error) = allowed
        .map_err(acl::access_error)
        .and_then(|()| filter.check())
    {
        let response = response.with_error_code(error.code.code());
        return response.with_error_message(Some(error.message));
    }

    cx.client().refresh_access().await;
    let rules = cx.client().rules();
    let all = Vec::from_iter(rules.iter().flat_map(acl::bindings).map(|(_, it)| it));
    let mut found = SortedSet::new();
    found.extend(all.iter().filter(|it| filter.matches(it)));
    let found: Vec<&Binding> = found.into_iter().collect();

    let by_resource = found.chunk_by(|a, b| {
        (a.resource_type, &a.name, a.pattern_type) == (b.resource_type, &b.name, b.pattern_type)
    });
    let resources = by_resource.filter_map(describe).collect();
    response.with_error_message(None).with_resources(resources)
}

fn describe(bindings: &[&Binding]) -> Option<DescribeAclsResource> {
    let first = bindings.first()?;
    let acls = bindings.iter().map(|binding| {
        AclDescription::default()
            .with_principal(binding.principal.clone())
            .with_host(ANY_HOST)
            .with_operation(binding.operation)
            .with_permission_type(binding.permission)
    });
    let resource = DescribeAclsResource::default()
        .with_resource_type(first.resource_type)
        .with_resource_name(first.name.clone())
        .with_pattern_type(first.pattern_type)
        .with_acls(acls.collect());
    Some(resource)
}
