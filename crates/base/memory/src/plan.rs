//! Divides the memory limit among the subsystems of a node.

use model::limits;

use crate::{LimitSource, MemoryLimit, Pool, expanded, pressure};

const MIB: usize = 1 << 20;

/// The memory limit at and above which every subsystem except the topics gets its maximum budget.
pub(crate) const ALL: u64 = 4096 << 20;

/// The maximum number of MQTT connections on a node with ample memory.
pub const MQTT_CONNECTIONS_MAX: usize = 80_000;

const GROUP_BYTES_MAX: usize = 512 * MIB;
const PRODUCER_BYTES_MAX: usize = 384 * MIB;
const TRANSACTION_BYTES_MAX: usize = 512 * MIB;
const DUPLICATE_BYTES_MAX: usize = 128 * MIB;
const SESSION_BYTES_MAX: usize = 512 * MIB;
const KEY_BYTES_MAX: usize = 512 * MIB;
const DELIVERY_BYTES_MAX: usize = 256 * MIB;
/// The memory budget for topics when the memory limit is [`ALL`]. Unlike the other budgets, it keeps growing above that
/// limit, because a node of the largest supported cluster needs more.
const TOPIC_BYTES: usize = 896 * MIB;
const TOPIC_BYTES_MAX: usize = 3 * TOPIC_BYTES;

/// The minimum memory limit with which a node can serve messages of every size, however its clients behave.
const REQUIRED_BYTES: u64 = 512 << 20;

/// The approximate address space that the program, its threads and the allocator map without using. It counts against
/// `ulimit -v` and `ulimit -d`.
const MAPPED: u64 = 384 << 20;

/// The memory budgets of a node's subsystems, in bytes unless noted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryPlan {
    pub limit: MemoryLimit,
    /// Client requests that are being received or handled.
    pub requests: usize,
    /// Responses that clients have not read yet.
    pub answers: usize,
    pub expanded: usize,
    /// Appends that wait for the local disk.
    pub appends: usize,
    /// Appends that are being forwarded to other nodes.
    pub peer_appends: usize,
    /// Responses to other nodes.
    pub peer_answers: usize,
    /// Requests from other nodes. Each lane (a class of calls with its own connections) has this budget.
    pub peer_requests: usize,
    /// Journal records that are not flushed to their segments yet.
    pub unflushed: usize,
    /// The state of the messages that queues have started to deliver and not yet finished.
    pub queues: usize,
    /// The commits and members of groups.
    pub groups: usize,
    /// The sequence numbers of idempotent producers.
    pub producers: usize,
    /// Transactional ids, and the open and aborted transactions of partitions.
    pub transactions: usize,
    /// The budget for tracking duplicates: batches that a gossip topic may have stored in two origin logs.
    pub duplicates: usize,
    /// MQTT sessions, their subscriptions, and the index of retained messages.
    pub sessions: usize,
    /// The indexes for lookups by key.
    pub keys: usize,
    /// Messages that wait for MQTT subscribers.
    pub deliveries: usize,
    /// Topics, partitions and the ids of deleted topics.
    pub topics: usize,
    /// The number of concurrent disk reads. Each may load a whole batch.
    pub disk_reads: usize,
    /// The number of client connections. Each uses memory outside the pools, most of all when the client stops reading.
    pub connections: usize,
    /// The number of MQTT connections, which need less memory than the others.
    pub mqtt_connections: usize,
    /// Unsent response data in the kernel's socket buffer, per connection.
    pub unsent: usize,
}

impl MemoryPlan {
    pub fn now() -> Self {
        Self::of(MemoryLimit::now())
    }

    pub fn of(limit: MemoryLimit) -> Self {
        let scaled = |all: usize| {
            let share = all as u128 * u128::from(usable(limit)) / u128::from(ALL);
            usize::try_from(share).unwrap_or(usize::MAX)
        };
        let part = |all: usize, least: usize| scaled(all).min(all).max(least);

        Self {
            limit,
            requests: part(limits::HTTP_BYTES_IN_FLIGHT_MAX, 64 * MIB),
            answers: part(limits::HTTP_ANSWER_BYTES_MAX, 48 * MIB),
            expanded: part(limits::EXPANDED_BYTES_MAX, 96 * MIB),
            appends: part(limits::APPEND_BYTES_IN_FLIGHT_MAX, 17 * MIB),
            peer_appends: part(limits::PEER_APPEND_BYTES_IN_FLIGHT_MAX, 17 * MIB),
            peer_answers: part(limits::PEER_ANSWER_BYTES_IN_FLIGHT_MAX, 32 * MIB),
            peer_requests: part(limits::PEER_REQUEST_BYTES_MAX, 64 * MIB),
            unflushed: part(limits::UNFLUSHED_BYTES_MAX, 17 * MIB),
            queues: part(limits::QUEUE_BYTES_MAX, 48 * MIB),
            groups: part(GROUP_BYTES_MAX, 64 * MIB),
            producers: part(PRODUCER_BYTES_MAX, 48 * MIB),
            transactions: part(TRANSACTION_BYTES_MAX, 80 * MIB),
            duplicates: part(DUPLICATE_BYTES_MAX, 16 * MIB),
            sessions: part(SESSION_BYTES_MAX, 64 * MIB),
            keys: part(KEY_BYTES_MAX, 64 * MIB),
            deliveries: part(DELIVERY_BYTES_MAX, 32 * MIB),
            topics: scaled(TOPIC_BYTES).clamp(112 * MIB, TOPIC_BYTES_MAX),
            disk_reads: part(limits::DISK_READS_MAX, 2),
            connections: part(limits::HTTP_CONNECTIONS_MAX, 500),
            // The minimum allows for 10,000 devices, plus some that reconnect before their old connection has closed.
            mqtt_connections: part(MQTT_CONNECTIONS_MAX, 10_500),
            unsent: part(limits::HTTP_SOCKET_UNSENT_BYTES_MAX, 32 * 1024),
        }
    }

    pub fn shortage(&self) -> Option<String> {
        let MemoryLimit { bytes, source } = self.limit;
        let needed = match source {
            LimitSource::AddressSpace | LimitSource::Data => REQUIRED_BYTES + MAPPED,
            _ => REQUIRED_BYTES,
        };
        (bytes < needed).then(|| {
            format!(
                "this node may use {} MiB of memory (limit: {source}) and needs {} MiB: with many clients or large \
                 messages it may be killed for running out of memory",
                bytes >> 20,
                needed >> 20
            )
        })
    }
}

/// Returns the part of the limit that is available for data.
const fn usable(limit: MemoryLimit) -> u64 {
    match limit.source {
        LimitSource::AddressSpace | LimitSource::Data => limit.bytes.saturating_sub(MAPPED),
        _ => limit.bytes,
    }
}

impl Default for MemoryPlan {
    fn default() -> Self {
        Self::of(MemoryLimit::ALL)
    }
}

/// The memory pools of a running node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MemoryPools {
    pub plan: MemoryPlan,
    pub requests: Pool,
    pub answers: Pool,
}

impl MemoryPools {
    pub fn new(plan: MemoryPlan) -> Self {
        let requests = Pool::new(plan.requests);
        let answers = Pool::new(plan.answers);
        expanded::begin(&plan, &answers);
        pressure::add(&requests);
        pressure::add(&answers);
        Self {
            plan,
            requests,
            answers,
        }
    }
}

impl Default for MemoryPools {
    fn default() -> Self {
        Self::new(MemoryPlan::default())
    }
}

#[cfg(test)]
mod tests {
    use model::limits::{BATCH_DECOMPRESSED_BYTES_MAX, HTTP_BODY_BYTES_MAX, PEER_FRAME_BYTES_MAX};

    use super::*;

    fn plan(mib: u64, source: LimitSource) -> MemoryPlan {
        MemoryPlan::of(MemoryLimit {
            bytes: mib << 20,
            source,
        })
    }

    #[test]
    fn pools_scale_with_the_limit_and_fit_their_largest_item() {
        for mib in [1, 512, 1024, 3000, 1 << 30] {
            let plan = plan(mib, LimitSource::Machine);
            assert!(plan.requests >= 2 * HTTP_BODY_BYTES_MAX, "{plan:?}");
            // The largest batch must fit while other batches pin a quarter of the pool.
            assert!(
                plan.expanded * 3 / 4 >= BATCH_DECOMPRESSED_BYTES_MAX,
                "{plan:?}"
            );
            assert!(plan.peer_requests >= PEER_FRAME_BYTES_MAX, "{plan:?}");
        }
        let [small, large] = [512, 1 << 30].map(|mib| plan(mib, LimitSource::ControlGroup));
        assert!(small.requests + small.answers + small.expanded < (512 << 20) / 2);
        assert_eq!(
            large,
            MemoryPlan {
                limit: large.limit,
                ..MemoryPlan::default()
            }
        );
    }

    #[test]
    fn a_low_limit_yields_a_warning() {
        let rows = [
            (511, LimitSource::ControlGroup, true),
            (512, LimitSource::Machine, false),
            (895, LimitSource::AddressSpace, true),
            (896, LimitSource::AddressSpace, false),
            (895, LimitSource::Data, true),
            (896, LimitSource::Data, false),
        ];
        for (mib, source, warns) in rows {
            let warning = plan(mib, source).shortage();
            assert_eq!(warning.is_some(), warns, "{mib} {warning:?}");
        }
    }
}
