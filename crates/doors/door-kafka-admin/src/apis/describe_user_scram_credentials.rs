//! DescribeUserScramCredentials, version 0.
//!
//! Unlike in Kafka, a client that may describe the cluster but not alter it sees only its own user.

use std::collections::HashMap;

use broker::{Operation, Resource};
use door_kafka::convert::scram_mechanism_code;
use door_kafka::error::{KafkaError, status};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;
use login::ScramMechanism;

use crate::acl;

pub(super) async fn handle(
    cx: &Context,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let client = cx.client();
    let response = DescribeUserScramCredentialsResponse::default();

    let mut is_repeated = HashMap::new();
    let mut names = Vec::new();
    for user in request.users.into_iter().flatten() {
        let entry = is_repeated.entry(user.name.clone());
        if !*entry.and_modify(|it| *it = true).or_insert(false) {
            names.push(user.name);
        }
    }

    if let Err(denied) = client.check(Operation::Describe, Resource::Cluster) {
        let error = acl::access_error(denied);
        let results = names.into_iter().map(|name| result(name, Err(&error)));
        return response
            .with_results(results.collect())
            .with_error_code(error.code.code())
            .with_error_message(Some(error.message));
    }

    client.refresh_access().await;
    let _memory = client.reserve_list(broker::ListKind::Users).await;
    let mut users = client.users();
    users.retain(|user| user.has_password);
    if names.is_empty() {
        names.extend(users.iter().map(|it| StrBytes::from(it.name.clone())));
    }

    let repeated = KafkaError::new(
        ResponseError::DuplicateResource,
        "the request names this user twice",
    );
    let missing = KafkaError::new(
        ResponseError::ResourceNotFound,
        "the user has no SCRAM credential",
    );
    let hidden = client
        .check(Operation::Alter, Resource::Cluster)
        .err()
        .map(acl::access_error);
    let own = client.caller().principal.user();

    let results = names.into_iter().map(|name| {
        let at = users.binary_search_by(|it| it.name.as_str().cmp(&name));
        let found = match (at.ok().and_then(|at| users.get(at)), &hidden) {
            _ if is_repeated.get(&name) == Some(&true) => Err(&repeated),
            (Some(user), _) => Ok(user.scram_iterations.as_slice()),
            (None, Some(hidden)) if own != Some(name.as_str()) => Err(hidden),
            (None, _) => Err(&missing),
        };
        result(name, found)
    });

    response
        .with_error_message(None)
        .with_results(results.collect())
}

fn result(
    user: StrBytes,
    found: Result<&[(ScramMechanism, u32)], &KafkaError>,
) -> DescribeUserScramCredentialsResult {
    let infos = found.unwrap_or_default().iter();
    let infos = infos.map(|(mechanism, iterations)| {
        CredentialInfo::default()
            .with_mechanism(scram_mechanism_code(*mechanism))
            .with_iterations(iterations.cast_signed())
    });
    let (code, message) = status(&found.map_err(Clone::clone));
    DescribeUserScramCredentialsResult::default()
        .with_user(user)
        .with_error_code(code)
        .with_error_message(message)
        .with_credential_infos(infos.collect())
}
