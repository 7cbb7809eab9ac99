//! AlterClientQuotas, versions 0 and 1.
//!
//! Only users have quotas. Unlike in Kafka, the request needs the right `alter` on the cluster, as changes of users and
//! rules do.

use broker::{Operation, QuotaUpdate, Resource};
use door_kafka::error::{KafkaError, status};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response as response;
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use login::EVERYBODY;
use quota::{Quota, UNLIMITED};

use crate::acl::{self, AccessChangeSequence};
use crate::quotas::{USER, key_of};

pub(super) async fn handle(
    cx: &Context,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let allowed = cx.client().check(Operation::Alter, Resource::Cluster);
    let allowed = allowed.map_err(acl::access_error);
    let mut changes = AccessChangeSequence::default();
    let mut entries = Vec::new();
    for entry in request.entries {
        let outcome = match allowed.clone().and_then(|()| parse(&entry)) {
            Ok(_) if request.validate_only => Ok(()),
            Ok(update) => changes.make(cx.client().update_quotas(update)).await,
            Err(error) => Err(error),
        };
        let entity = entry.entity.into_iter().map(|it| {
            let entity = response::EntityData::default().with_entity_type(it.entity_type);
            entity.with_entity_name(it.entity_name)
        });
        let (code, message) = status(&outcome);
        let result = response::EntryData::default().with_entity(entity.collect());
        entries.push(result.with_error_code(code).with_error_message(message));
    }
    AlterClientQuotasResponse::default().with_entries(entries)
}

fn parse(entry: &EntryData) -> Result<QuotaUpdate, KafkaError> {
    let user = match entry.entity.as_slice() {
        [only] if only.entity_type.as_str() == USER => only.entity_name.as_deref(),
        _ => {
            return Err(invalid(
                "only users have quotas, not client ids or addresses",
            ));
        }
    };
    if user == Some(EVERYBODY) {
        return Err(invalid("no user is named '*'; use the default entity"));
    }
    let update = QuotaUpdate {
        user: user.unwrap_or(EVERYBODY).to_owned(),
        changes: entry.ops.iter().map(change).collect::<Result<_, _>>()?,
    };
    update.check().map_err(invalid)?;
    Ok(update)
}

fn change(op: &OpData) -> Result<(Quota, Option<u64>), KafkaError> {
    let quota = Quota::ALL
        .into_iter()
        .find(|it| key_of(*it) == op.key.as_str());
    let keys = || Quota::ALL.map(key_of).join(", ");
    let quota = quota.ok_or_else(|| invalid(format_args!("the quotas are {}", keys())))?;
    match op.value {
        _ if op.remove => Ok((quota, None)),
        value if value >= i64::MAX as f64 => Ok((quota, Some(UNLIMITED))),
        value if value >= 0.0 && value.fract() == 0.0 => Ok((quota, Some(value as u64))),
        _ => Err(invalid("a quota is a whole number, and not negative")),
    }
}

fn invalid(why: impl ToString) -> KafkaError {
    KafkaError::new(ResponseError::InvalidRequest, why)
}
