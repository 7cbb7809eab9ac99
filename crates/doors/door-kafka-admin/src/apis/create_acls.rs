//! CreateAcls, versions 1 to 3.
//!
//! Unlike Kafka, refuses a host other than `*`, a principal that is not a `User`, and a rule that could never apply.

use broker::{Operation, Resource};
use door_kafka::error::status;
use door_kafka::session::Context;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use sorted::{Order as _, SortedMap};

use crate::acl::{self, AccessChangeSequence};

pub(super) async fn handle(cx: &Context, request: CreateAclsRequest) -> CreateAclsResponse {
    let allowed = cx.client().check(Operation::Alter, Resource::Cluster);
    let allowed = allowed.map_err(acl::access_error);
    let mut changes = AccessChangeSequence::default();
    let parse = |creation| allowed.clone().and_then(|()| acl::rule(creation));
    let mut rules = Vec::from_iter(request.creations.iter().map(parse).enumerate());
    rules.order_by_key(|(_, it)| it.as_ref().ok().map(|it| login::change_order(it, true)));
    let mut results = SortedMap::new();
    for (index, rule) in rules {
        let (code, message) = status(&match rule {
            Ok(rule) => changes.make(cx.client().add_rule(&rule)).await,
            Err(error) => Err(error),
        });
        let result = AclCreationResult::default().with_error_code(code);
        results.insert(index, result.with_error_message(message));
    }
    CreateAclsResponse::default().with_results(results.into_values().collect())
}
