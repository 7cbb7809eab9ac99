//! The encoding of errors, which preserves their code and message. [`compat`](super::compat) encodes their causes.

use broker_api::error::{
    BackupError, ConditionMisuse, FetchError, GroupError, PublishError, ScheduleError, TopicError,
};
use wire::BatchError;
use wire::batch::RecordFault;

use super::RpcFormat;

wire::coded! { RpcFormat:
    enum TopicError {
        1 => Unknown(name),
        2 => Exists(name),
        3 => Replaced(name),
        4 => Reserved,
        5 => Partitions(count),
        6 => Replication(factor),
        7 => Mode,
        8 => Setting(why),
        9 => TooMany(why),
        10 => NoPlace,
        11 => Unavailable(why),
        12 => Full,
        13 => Stopped(why),
        14 => NotRegistered(why),
        15 => TooManyTopics(why),
        220 => Quota(why),
        16 => Denied(why),
        17 => NoLogin(why),
    }
    enum BackupError {
        1 => Topic(error),
        2 => Read(error),
        3 => Append(error),
        4 => Group(error),
        5 => Schedule(error),
        6 => NotAdministrator,
        7 => NotRestoring,
        8 => Invalid(why),
    }
    enum PublishError {
        1 => Topic(error),
        2 => Partition { topic, partition },
        3 => Empty,
        4 => TooLarge { size, max },
        5 => Invalid(error),
        6 => Undecodable { why },
        7 => Fenced,
        8 => OutOfOrder { expected, given },
        9 => Partial { acknowledged, of, cause },
        10 => Full,
        11 => Stopped(why),
        12 => LeaderUnavailable(why),
        13 => OutcomeUnknown(why),
        14 => Superseded,
        20 => InvalidId,
        21 => IdReused,
        22 => TooManyIds,
        23 => TooManyProducers,
        24 => TopicFull { bytes_max },
        25 => NotAdmitted { log, producer },
        26 => OutsideTransaction,
        27 => TransactionInGossip(topic),
        28 => ConditionFailed,
        29 => InvalidCondition(why),
    }
    enum ConditionMisuse {
        0 => Gossip,
        1 => Key,
        2 => Partition,
        3 => Acks,
        4 => Delay,
        5 => Transaction,
        6 => Timestamp(newest),
    }
    enum FetchError {
        1 => UnknownTopic(name),
        2 => Partition { topic, partition },
        3 => OutOfRange { partition, wanted, start, end },
        4 => ForeignCursor,
        5 => Damaged { partition, at, resume_at },
        6 => Undecodable { partition, at, why },
        7 => Io(why),
        8 => LeaderUnavailable(why),
        9 => Unavailable(why),
        10 => NotRegistered(why),
        11 => Denied(why),
        12 => NoLogin(why),
    }
    enum GroupError {
        1 => InvalidName,
        2 => Unknown { group },
        3 => NotMember { consumer },
        4 => Rebalanced,
        5 => NotEmpty,
        6 => SessionTimeout,
        7 => Limit(why),
        8 => NotDurable(why),
        9 => Fetch(error),
        10 => CoordinatorUnavailable(why),
        11 => Queue(error),
        12 => CommitConflict,
        13 => Lease(error),
        220 => Quota(why),
        130 => InTopic { topic, cause },
    }
    enum ScheduleError {
        1 => Publish(error),
        2 => TooFar,
        3 => Copies,
        4 => IdNotText,
        5 => IdReused,
        6 => Limit { messages, bytes },
        7 => Unknown,
        8 => Delivering,
        9 => PageSize,
        10 => InvalidPage,
        11 => Seconds,
        12 => CancellationUnconfirmed,
    }
    enum BatchError {
        1 => Truncated { needed, found },
        2 => TrailingBytes(count),
        3 => BadLength(length),
        4 => BadMagic(magic),
        5 => Crc { stored, computed },
        6 => TooLarge { bytes },
        7 => TooManyRecords(count),
        8 => Attributes(bits),
        9 => Codec(codec),
        10 => Count { records, last_offset_delta },
        11 => Offset(offset),
        12 => Timestamp(time),
        13 => Producer { id, epoch, base_sequence },
        14 => Record { index, fault },
        15 => BytesAfterRecords(count),
        16 => TimestampOutOfBounds(time),
    }
    enum RecordFault {
        1 => Truncated,
        2 => Varint,
        3 => Length,
        4 => TrailingBytes,
        5 => OffsetDelta(delta),
        6 => Timestamp,
        7 => HeaderCount(count),
    }
}
