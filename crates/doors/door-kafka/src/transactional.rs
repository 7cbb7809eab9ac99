//! The conversions that the transaction APIs share, and a connection's record of the transactions that it has seen.

use std::collections::VecDeque;

use broker::{Resource, TransactionError};
use kafka_protocol::ResponseError;
use model::{ErrorCode, ProducerEpoch, ProducerId};
use parking_lot::Mutex;
use transactions::{Error, Producer, TransactionalId};
use wire::transaction::Serial;

use crate::cut_off::unless_cut_off;
use crate::session::Context;

/// The maximum number of producers whose transaction serial a connection remembers. A connection usually serves one
/// producer, and forgetting a producer only costs it one retry.
const REMEMBERED_MAX: usize = 64;

/// For each producer, the latest of its transactions that this connection has seen. A transaction is identified by its
/// serial, the sequence number within its transactional id.
///
/// If the producer does not get a new epoch for each transaction, an EndTxn that was delayed on an abandoned connection
/// could end the producer's next transaction (KAFKA-17754). So an EndTxn is valid only for the transaction that its own
/// connection has seen. If the EndTxn of a live client is refused, the client sends it again.
#[derive(Debug, Default)]
pub(crate) struct TransactionSerials(Mutex<VecDeque<(ProducerId, Serial)>>);

impl TransactionSerials {
    pub(crate) fn get(&self, producer: ProducerId) -> Option<Serial> {
        self.0
            .lock()
            .iter()
            .find(|(id, _)| *id == producer)
            .map(|(_, serial)| *serial)
    }

    pub(crate) fn set(&self, producer: ProducerId, serial: Serial) {
        let mut known = self.0.lock();
        known.retain(|(id, _)| *id != producer);
        known.truncate(REMEMBERED_MAX - 1);
        known.push_front((producer, serial));
    }
}

pub fn transactional_id(id: &str) -> Result<TransactionalId, ResponseError> {
    new_id(id).map_err(|_| ResponseError::InvalidRequest)
}

/// Parses a transactional id. Rejects an id that contains a credential, because lists and metrics show the id.
pub(crate) fn new_id(id: &str) -> Result<TransactionalId, transactions::InvalidId> {
    if door::listed_name(id) == id {
        id.parse()
    } else {
        Err(transactions::InvalidId)
    }
}

/// Runs a request to the coordinator of a transactional id, but fails with `NOT_COORDINATOR` if this node is cut off
/// from the majority.
pub(crate) async fn at_coordinator<T>(
    cx: &Context,
    id: &str,
    request: impl Future<Output = T>,
) -> Result<T, ResponseError> {
    unless_cut_off(cx, Resource::TransactionalId(id), request).await
}

/// Builds a producer from a request's id and epoch. A negative id or epoch is mapped to a value that no producer has.
pub(crate) const fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id.cast_unsigned()),
        epoch: ProducerEpoch(epoch.cast_unsigned()),
    }
}

/// Maps a coordinator's error to Kafka's code. API versions that predate `PRODUCER_FENCED` get `INVALID_PRODUCER_EPOCH`
/// instead.
pub const fn transaction_code(error: &TransactionError, knows_fenced: bool) -> ResponseError {
    match error {
        TransactionError::Refused(refusal) => match refusal {
            Error::Fenced if knows_fenced => ResponseError::ProducerFenced,
            Error::Fenced => ResponseError::InvalidProducerEpoch,
            Error::UnknownProducer => ResponseError::InvalidProducerIdMapping,
            Error::InvalidState | Error::NotOpen | Error::IdReused => {
                ResponseError::InvalidTxnState
            }
            Error::Concurrent(_) => ResponseError::ConcurrentTransactions,
            Error::InvalidTimeout => ResponseError::InvalidTransactionTimeout,
            Error::TooManyParticipants | Error::OutOfMemory => ResponseError::PolicyViolation,
        },
        _ if matches!(
            error.code(),
            ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized
        ) =>
        {
            ResponseError::TransactionalIdAuthorizationFailed
        }
        _ => ResponseError::CoordinatorNotAvailable,
    }
}
