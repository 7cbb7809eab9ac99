//! Finds the transaction of a batch, and translates the refusals of its coordinator.

use broker::{TransactionContext, TransactionError};
use kafka_protocol::ResponseError;
use transactions::{Producer, TransactionalId};
use wire::Batch;

use super::fixed;
use crate::error::KafkaError;
use crate::transactional::transaction_code;

const FIRST_WITH_ABORTABLE: i16 = 11;
const FIRST_THAT_ENROLS: i16 = 12;

/// Returns the transaction that a batch belongs to, or `None` if the batch is not transactional.
pub(super) fn of_batch(
    version: i16,
    id: Option<&TransactionalId>,
    batch: &Batch,
) -> Result<Option<TransactionContext>, KafkaError> {
    let Some(producer) = batch.header().transactional_producer() else {
        return Ok(None);
    };
    let missing = "a transactional batch needs a valid transactional id in its request";
    Ok(Some(TransactionContext {
        id: id
            .cloned()
            .ok_or_else(|| fixed(ResponseError::TransactionalIdAuthorizationFailed, missing))?,
        producer: Producer {
            id: producer.id,
            epoch: producer.epoch,
        },
        enrols: version >= FIRST_THAT_ENROLS,
    }))
}

/// Converts a transaction error for a Produce response. Clients do not expect a coordinator's error codes there, so
/// temporary errors become `NOT_ENOUGH_REPLICAS`, which clients retry without looking for another leader.
pub(super) fn refusal(version: i16, error: &TransactionError) -> KafkaError {
    let code = match transaction_code(error, false) {
        ResponseError::InvalidTxnState if version >= FIRST_WITH_ABORTABLE => {
            ResponseError::TransactionAbortable
        }
        ResponseError::ConcurrentTransactions if version < FIRST_THAT_ENROLS => {
            ResponseError::NotEnoughReplicas
        }
        ResponseError::CoordinatorNotAvailable => ResponseError::NotEnoughReplicas,
        code => code,
    };
    KafkaError::new(code, error)
}
