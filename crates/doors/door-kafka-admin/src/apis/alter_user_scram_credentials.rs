//! AlterUserScramCredentials, version 0.
//!
//! Unlike Kafka, this API refuses to add the first user, who would have no rights. If a user's password was set through
//! another door, a new credential replaces that password for both SCRAM mechanisms. A user still exists after its last
//! credential is deleted.

use std::collections::HashMap;

use broker::{Operation, Resource, ScramChange};
use door_kafka::convert::scram_mechanism_code;
use door_kafka::error::{KafkaError, status};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use login::{ScramCredential, ScramMechanism};

use crate::acl::{self, AccessChangeSequence};

pub(super) async fn handle(
    cx: &Context,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let allowed = cx
        .client()
        .check(Operation::Alter, Resource::Cluster)
        .map_err(acl::access_error);

    let deletions = request
        .deletions
        .iter()
        .map(|it| (&it.name, it.mechanism, None));
    let upsertions = request
        .upsertions
        .iter()
        .map(|it| (&it.name, it.mechanism, Some(it)));
    let all = deletions.chain(upsertions);
    let mut counts = HashMap::new();
    for (name, ..) in all.clone() {
        *counts.entry(name.as_str()).or_insert(0) += 1;
    }

    let mut changes = AccessChangeSequence::default();
    let mut results = Vec::new();
    for (name, mechanism, upsertion) in all {
        // If the request names a user several times, the response has one result for that user, at the position of the
        // first mention.
        let Some(count) = counts.remove(name.as_str()) else {
            continue;
        };
        let change = allowed
            .clone()
            .and_then(|()| parse(name, count, mechanism, upsertion));
        let outcome = match change {
            Ok(change) => changes.make(cx.client().change_scram(name, &change)).await,
            Err(error) => Err(error),
        };

        let (code, message) = status(&outcome.map_err(|error| match error.code {
            ResponseError::InvalidRequest => unacceptable(error.message),
            _ => error,
        }));
        let result = AlterUserScramCredentialsResult::default().with_user(name.clone());
        results.push(result.with_error_code(code).with_error_message(message));
    }

    AlterUserScramCredentialsResponse::default().with_results(results)
}

fn parse(
    name: &str,
    count: usize,
    mechanism: i8,
    upsertion: Option<&ScramCredentialUpsertion>,
) -> Result<ScramChange, KafkaError> {
    if name.is_empty() {
        return Err(unacceptable("the user name is empty"));
    }
    if count > 1 {
        let why = "a request may change only one credential of each user";
        return Err(KafkaError::new(ResponseError::DuplicateResource, why));
    }
    let mut known = ScramMechanism::ALL.into_iter();
    let Some(mechanism) = known.find(|it| scram_mechanism_code(*it) == mechanism) else {
        let why = "the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512";
        return Err(KafkaError::new(
            ResponseError::UnsupportedSaslMechanism,
            why,
        ));
    };
    let Some(new) = upsertion else {
        return Ok(ScramChange::Delete(mechanism));
    };
    let iterations = new.iterations.try_into().unwrap_or(0);
    let credential =
        ScramCredential::import(mechanism, &new.salt, iterations, &new.salted_password);
    credential.map(ScramChange::Set).map_err(unacceptable)
}

fn unacceptable(why: impl ToString) -> KafkaError {
    KafkaError::new(ResponseError::UnacceptableCredential, why)
}
