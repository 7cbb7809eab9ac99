//! DeleteAcls, versions 1 to 3.
//!
//! A rule for Hark's operation `admin` appears as several bindings, one for each Kafka operation that it covers. If
//! only some of them are deleted, each remaining binding becomes a separate rule.

use std::collections::HashMap;

use broker::{AccessError, Client, Operation, Resource};
use door_kafka::error::{KafkaError, invalid_request, status};
use door_kafka::limits::ACLS_DELETED_MAX;
use door_kafka::session::Context;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use login::AclEntry;
use sorted::{Order as _, SortedSet};

use crate::acl::{self, ANY_HOST, AccessChangeSequence, Binding, Filter};

type Matches<'a> = Result<Vec<&'a Binding>, KafkaError>;

pub(super) async fn handle(cx: &Context, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let response = DeleteAclsResponse::default();
    if let Err(denied) = cx.client().check(Operation::Alter, Resource::Cluster) {
        let result = filter_result(Err(acl::access_error(denied)), &HashMap::new());
        return response.with_filter_results(vec![result; request.filters.len()]);
    }
    cx.client().refresh_access().await;
    let mut rules = cx.client().rules();
    rules.order_by_key(|it| login::change_order(it, false));
    let bindings: Vec<_> = rules.iter().map(acl::bindings).collect();
    let mut distinct = SortedSet::new();
    let mut deleted = SortedSet::<&Binding>::new();
    distinct.extend(bindings.iter().flatten().map(|(_, it)| it));
    let matches = find_matches(request.filters, &distinct).await;
    deleted.extend(matches.iter().flatten().flatten().copied());

    let mut changes = AccessChangeSequence::default();
    let mut failures = HashMap::new();
    for (rule, bindings) in rules.iter().zip(&bindings) {
        let (gone, kept): (Vec<_>, Vec<_>) =
            bindings.iter().partition(|it| deleted.contains(&it.1));
        if gone.is_empty() {
            continue;
        }
        let kept = kept.iter().map(|it| it.0).collect();
        if let Err(error) = changes.make(narrow(cx.client(), rule, kept)).await {
            failures.extend(gone.iter().map(|it| (&it.1, error.clone())));
        }
    }
    let results = matches.into_iter().map(|it| filter_result(it, &failures));
    response.with_filter_results(results.collect())
}

async fn find_matches<'a>(
    filters: Vec<DeleteAclsFilter>,
    bindings: &SortedSet<&'a Binding>,
) -> Vec<Matches<'a>> {
    let mut all = Vec::new();
    let mut left = ACLS_DELETED_MAX;
    for filter in filters {
        let filter = Filter {
            resource_type: filter.resource_type_filter,
            name: filter.resource_name_filter,
            pattern_type: filter.pattern_type_filter,
            principal: filter.principal_filter,
            host: filter.host_filter,
            operation: filter.operation,
            permission: filter.permission_type,
        };

        all.push(filter.check().and_then(|()| {
            let found: Vec<_> = bindings
                .iter()
                .copied()
                .filter(|it| filter.matches(it))
                .take(left + 1)
                .collect();
            left = left.checked_sub(found.len()).ok_or_else(|| {
                let why =
                    format!("the filters of a request may match {ACLS_DELETED_MAX} ACLs in all");
                invalid_request(why)
            })?;
            Ok(found)
        }));

        // Every filter scans all rules, so let other tasks run between filters.
        tokio::task::yield_now().await;
    }
    all
}

/// Replaces a rule with one rule for each of the `kept` operations. The new rules are added before the old one is
/// removed, so that a deny rule stays in effect throughout.
async fn narrow(client: &Client, rule: &AclEntry, kept: Vec<Operation>) -> Result<(), AccessError> {
    for operation in kept {
        let rule = AclEntry {
            operation,
            ..rule.clone()
        };
        client.add_rule(&rule).await?;
    }
    match client.remove_rule(rule).await {
        Err(AccessError::UnknownRule) => Ok(()),
        removed => removed,
    }
}

fn filter_result(
    matches: Matches<'_>,
    failures: &HashMap<&Binding, KafkaError>,
) -> DeleteAclsFilterResult {
    let acls = matches.iter().flatten().map(|binding| {
        let (code, message) = status(&failures.get(binding).cloned().map_or(Ok(()), Err));
        DeleteAclsMatchingAcl::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_resource_type(binding.resource_type)
            .with_resource_name(binding.name.clone())
            .with_pattern_type(binding.pattern_type)
            .with_principal(binding.principal.clone())
            .with_host(ANY_HOST)
            .with_operation(binding.operation)
            .with_permission_type(binding.permission)
    });
    let result = DeleteAclsFilterResult::default().with_matching_acls(acls.collect());
    let (code, message) = status(&matches);
    result.with_error_code(code).with_error_message(message)
}
