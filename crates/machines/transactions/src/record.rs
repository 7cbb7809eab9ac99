//! The records in which the coordinator persists its state. They are replayed in order, and have no keys.
//!
//! Integers are big-endian. `text` and `list` have a `u32` length; `option` is a byte 0, or a byte 1 and the value.
//!
//! ```text
//! record       version: u8 (1) · kind: u8 · fields
//! 1 state      id: text · producer · previous: option producer · timeout: u32 ms · serial: u64 · phase · started: u64 ms
//! 2 enrolled   id: text · list of participant
//! 3 forgotten  id: text
//! 4 barrier
//! 5 request    id: text · digest: 16 bytes · attempt: u64 · receipts: list of u8
//! producer     id: u64 · epoch: u16
//! phase        u8 (0 empty, 1 open, 2 ending, 3 ended) · for the last two an outcome: u8 (0 abort, 1 commit)
//! participant  u8 (1 log: topic of 16 bytes, partition u32; 2 group: text) · producer id: u64
//! ```

use alloc::vec::Vec;
use core::time::Duration;

use wire::codec::{Coded, DecodeError, Format};

use crate::{
    Participant, ParticipantTarget, Phase, Producer, SingleRequestTransaction, TransactionalId,
    TransactionalIdState,
};

const VERSION: u8 = 1;
/// The maximum number of participants in one `Enrolled` record. It keeps the record far below the batch size limit.
const PARTICIPANTS_PER_RECORD_MAX: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateRecord {
    /// Replaces an id's state. The id's participants are kept as long as the same transaction is unfinished.
    State {
        id: TransactionalId,
        state: TransactionalIdState,
    },
    /// Adds participants to an id's transaction.
    Enrolled {
        id: TransactionalId,
        participants: Vec<Participant>,
    },
    Forgotten(TransactionalId),
    /// A no-op. Committing it proves that the writer is still the leader of the log.
    Barrier,
    /// Stores the digest, attempt and receipts of a single-request transaction. It is written before the id's `State`.
    Request {
        id: TransactionalId,
        request: SingleRequestTransaction,
    },
}

#[derive(Debug)]
struct RecordFormat;

impl Format for RecordFormat {
    const NAME: &str = "the records of transactions";
}

type Reader<'a> = wire::codec::Reader<'a, RecordFormat>;
type Writer = wire::codec::Writer<RecordFormat>;

impl StateRecord {
    pub fn encode(&self) -> Vec<u8> {
        let mut to = Writer::default();
        to.u8(VERSION).put(self);
        to.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Reader::new(bytes).version(VERSION)?.last()
    }

    pub(crate) fn enrolled(id: &TransactionalId, participants: &[Participant]) -> Vec<Self> {
        let record = |chunk: &[Participant]| Self::Enrolled {
            id: id.clone(),
            participants: chunk.to_vec(),
        };
        let chunks = participants.chunks(PARTICIPANTS_PER_RECORD_MAX);
        chunks.map(record).collect()
    }
}

wire::coded! { RecordFormat:
    enum StateRecord {
        1 => State { id, state },
        2 => Enrolled { id, participants },
        3 => Forgotten(id),
        4 => Barrier,
        5 => Request { id, request },
    }
    struct SingleRequestTransaction { digest, attempt, receipts }
    struct TransactionalIdState { producer, previous, timeout, serial, phase, started }
    struct Producer { id, epoch }
    enum Phase { 0 => Empty, 1 => Open, 2 => Ending(outcome), 3 => Ended(outcome) }
    struct Participant { target, producer }
    enum ParticipantTarget { 1 => Log(partition), 2 => Group(name) }
}

impl<F: Format> Coded<F> for TransactionalId {
    fn write(&self, to: &mut wire::codec::Writer<F>) {
        to.sized(self.as_str().as_bytes());
    }

    fn read(from: &mut wire::codec::Reader<'_, F>) -> Result<Self, DecodeError> {
        from.get().map(Self)
    }
}

impl Coded<RecordFormat> for Duration {
    fn write(&self, to: &mut Writer) {
        to.put(&u32::try_from(self.as_millis()).unwrap_or(u32::MAX));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.get().map(|ms: u32| Self::from_millis(ms.into()))
    }
}
