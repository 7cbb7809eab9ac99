//! The encoding of the API's types for share groups.

use broker_api::{
    AssignedTopic, LeasedBatch, ShareAssignment, ShareFetch, ShareFetchOutcome, ShareFetchTopic,
    ShareGateway, ShareGroupConfig, ShareGroupConfigChange, ShareGroupDescription, ShareHeartbeat,
    ShareMember, ShareMemberError, ShareMemberIdentity, SharePosition, ShareProgress,
    ShareSettings, ShareStart, ShareTopicOutcome,
};

use super::RpcFormat;

wire::coded! { RpcFormat:
    struct ShareHeartbeat { identity, epoch, topics }
    struct ShareMemberIdentity { id, client, host, rack }
    enum ShareMemberError { 1 => Unknown, 2 => Fenced, 3 => GroupFull }
    struct ShareAssignment { epoch, topics, interval }
    struct AssignedTopic { name, id, partitions }
    struct ShareFetch { group, member, topics, max_records, max_bytes, wait; max_with_batch: 0 }
    struct ShareGateway { node, incarnation }
    struct ShareFetchTopic { name, partitions, answers }
    struct ShareFetchOutcome { topics, lease }
    struct ShareTopicOutcome { refused, records; batches: Vec::new() }
    struct LeasedBatch { partition, batch, lease, duration, attempt }
    struct ShareGroupDescription { epoch, members }
    struct ShareMember { identity, epoch, topics, assignment }
    struct ShareProgress { name, id, partitions }
    struct SharePosition { start, lag }
    struct ShareSettings { queue, sharing }
    struct ShareGroupConfig {
        owner, caps_failed, start, session_timeout, heartbeat_interval, allows_renewal, failed_topic, texts, max_locks,
    }
    struct ShareGroupConfigChange { queues, start, session_timeout, heartbeat_interval, allows_renewal, texts, max_locks }
    enum ShareStart { 0 => Earliest, 1 => Latest, 2 => Ago(age) }
}
