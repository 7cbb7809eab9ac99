//! The encoding of the API's types for queues.

use broker_api::error::QueueError;
use broker_api::{
    BlockingMessage, Disposal, Lease, LeaseAnswer, LeaseError, LeaseRequest, LeaseResponse,
    LeasedRecord, MessagePage, MessageQuery, MessageState, NewQueue, PartitionOutage, QueueCounts,
    QueueDescription, QueueMessage, QueueSettings, QueueSettingsChange, QueueTotals,
    RedriveOutcome, Verdict,
};
use queue::{InvalidSetting, MessageNumber};

use super::RpcFormat;

wire::coded! { RpcFormat:
    struct LeaseRequest { group, consumer, topic, start, max_records, wait, lease, acks, skips_catch_up }
    struct LeaseResponse { records, gaps, unavailable, acks }
    struct PartitionOutage { partition, node, reason }
    struct LeasedRecord { delivered, lease, duration, attempt }
    struct Lease { queue, number, serial }
    struct MessageNumber { 0 }
    struct LeaseAnswer { group, leases, verdict }
    enum Verdict {
        1 => Ack,
        2 => Nack { delay, counts, reason },
        3 => Extend { lease },
        4 => Reject { reason },
    }
    enum LeaseError { 1 => Invalid, 2 => Ended, 3 => Foreign }
    struct NewQueue { name, topic, settings }
    struct QueueSettings { lease, max_attempts, retry, retry_max, key_order, failed_topic, paused, max_open }
    struct QueueSettingsChange { lease, max_attempts, retry, retry_max, key_order, failed_topic, paused, max_open }
    struct QueueDescription {
        topic, settings, open, totals, waiting_takes, idle, oldest, is_full, blocker, copy_error,
    }
    struct QueueCounts { ready, blocked, leased, waiting, failed }
    struct QueueTotals { acked, nacked, expired, failed, lost, in_failed_topic }
    struct BlockingMessage { partition, offset, blocked }
    struct MessageQuery { group, state, after, max }
    struct MessagePage { topic, messages, next }
    struct QueueMessage {
        partition, offset, record, state, attempts, consumer, reason, remaining, is_in_failed_topic,
    }
    enum MessageState { 0 => Ready, 1 => Blocked, 2 => Leased, 3 => Waiting, 4 => Failed }
    enum Disposal { 1 => Redrive, 2 => Discard }
    struct RedriveOutcome { count, remaining }
    enum QueueError {
        1 => IsQueue,
        2 => NotQueue,
        3 => WrongTopic,
        4 => Exists,
        5 => Setting(why),
        6 => FailedTopic(why),
        7 => TooManyLeases,
        8 => TooManyQueues,
        9 => InvalidPage,
        10 => InUse,
        11 => NotStored,
        12 => FailedTopicInUse,
        13 => PartitionReset,
        14 => InvalidChoice,
        15 => TooManyChosen,
    }
    enum InvalidSetting { 1 => Lease, 2 => MaxAttempts, 3 => Delay, 4 => MaxOpen, 5 => FailedTopic }
}
