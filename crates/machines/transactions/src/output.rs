//! The coordinator's outputs.

use alloc::vec::Vec;

use wire::transaction::{Outcome, Serial};

use crate::{
    CallId, Error, Participant, Producer, StateRecord, TransactionalId, TransactionalIdState,
};

/// The id of a write. Counts up from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct WriteId(pub u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    Reply {
        token: CallId,
        result: Result<Reply, Error>,
    },
    /// Append these records after all earlier ones, and report [`Input::Persisted`](crate::Input::Persisted). They may
    /// be split into batches, but no record may reach the log after an earlier one was lost.
    Persist {
        write: WriteId,
        records: Vec<StateRecord>,
    },
    /// Send the outcome to each participant, retrying until all have stored it, and then report
    /// [`Input::Marked`](crate::Input::Marked).
    Mark(Decision),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Producer(Producer),
    Enrolled(Serial),
    Orphans(Vec<Participant>),
    Begun(Producer, Serial),
    /// The receipts of an earlier commit, in the reply to a retry. Empty in the reply to the commit itself.
    Committed(Vec<u8>),
}

/// The stored outcome of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub id: TransactionalId,
    pub serial: Serial,
    pub outcome: Outcome,
    pub participants: Vec<Participant>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    pub id: TransactionalId,
    pub state: TransactionalIdState,
    /// Empty unless the transaction is [unfinished](crate::Phase::is_unfinished).
    pub participants: Vec<Participant>,
}
