//! The encoding of the types in the messages about transactions.

use broker_api::error::TransactionError;
use broker_api::{
    ActiveProducer, ConsumedInput, Isolation, TransactionContext, TransactionDescription,
    TransactionList, Watermarks,
};
use transactions::{
    BeginRequest, EndProtocol, EndRequest, EnrolMode, EnrolRequest, Error, Participant,
    ParticipantTarget, Phase, Producer, Reply, Request,
};

use super::RpcFormat;

wire::coded! { RpcFormat:
    enum Isolation { 0 => Committed, 1 => Uncommitted }
    struct Watermarks { stable, high }
    enum Request {
        1 => Init { id, timeout, current },
        2 => Enrol(enrol),
        3 => End(end),
        4 => Abort(id),
        5 => Resolve(participants),
        6 => Begin(begin),
        7 => Finish { id, attempt, receipts },
    }
    enum Reply { 1 => Producer(producer), 2 => Enrolled(serial), 3 => Orphans(participants), 4 => Begun(producer, serial), 5 => Committed(receipts) }
    struct BeginRequest { id, digest, attempt, targets }
    struct EnrolRequest { id, producer, participants, enrolment }
    enum EnrolMode { 1 => Add, 2 => Verify { predecessors } }
    struct EndRequest { id, producer, outcome, protocol }
    enum EndProtocol { 1 => SameEpoch(serial), 2 => NextEpoch }
    struct Producer { id, epoch }
    struct Participant { target, producer }
    enum ParticipantTarget { 1 => Log(partition), 2 => Group(name) }
    enum Phase { 0 => Empty, 1 => Open, 2 => Ending(outcome), 3 => Ended(outcome) }
    enum Error {
        1 => Fenced,
        2 => UnknownProducer,
        3 => InvalidState,
        4 => Concurrent(serial),
        5 => InvalidTimeout,
        6 => TooManyParticipants,
        7 => OutOfMemory,
        8 => NotOpen,
        9 => IdReused,
    }
    enum TransactionError { 1 => Refused(error), 2 => CoordinatorUnavailable(why), 3 => Publish(error) }
    enum ConsumedInput { 1 => Commit { group, from, cursor }, 2 => Ack { group, leases } }
    struct TransactionContext { id, producer, enrols }
    struct TransactionDescription { id, producer, phase, timeout, started, partitions, groups }
    struct TransactionList { transactions, is_incomplete }
    struct ActiveProducer { id, epoch, next_sequence, last_timestamp, open_since }
}
