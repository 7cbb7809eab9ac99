//! Consumer groups: the driver of the coordinator state machine in the `groups` crate.
//!
//! As in Kafka, a group's name hashes to a partition of the internal topic `__groups`, whose leader is the group's
//! coordinator. The coordinator restores its groups from that partition, and persists their state there.
//!
//! If the coordinator is unreachable, groups that read gossip topics use a fallback coordinator (`fallback.rs`). They
//! share their progress through the gossip topic `__progress` (`progress.rs`). The regular coordinator later adopts the
//! groups that began there (`adoption.rs`).
//!
//! # Polls
//! A *consumer* is a member that gets its records by polling the coordinator.
//!
//! The client's node matches the consumer's topic patterns (`multi_topic.rs`), and the coordinator waits for records
//! and reads them (`poll/read.rs`). A poll of one topic takes the same path, with a list of one topic. Kafka clients
//! instead fetch from the partition leaders (`classic.rs`).
//!
//! # Queues
//! A worker leases messages with a *take*, and settles the leases with an *answer*: an ack, a nack, a rejection or an
//! extension. The files are in `queues`. See `docs/decisions/2026-12-28-queues.md`.
//!
//! 1. `client.rs` sends a take or an answer to the coordinator, where `take.rs` receives it.
//! 2. `host.rs` feeds it to the `queue` machine, and responds after one write to `__groups`.
//! 3. `reader.rs` reads the topic ahead of the workers, and `parking.rs` reads the parked messages of busy keys again.
//! 4. `failed.rs` fills the failed topic, and `chosen.rs` redrives or discards single messages.
//!    `broker/client/failed_copies.rs` checks the records of clients that a redrive would deliver; see
//!    `docs/decisions/2026-12-29-failed-copies.md`.

mod activity;
mod admin;
mod adoption;
mod backlog;
mod backup;
mod blocked;
mod classic;
mod clock;
mod commit;
mod compat;
mod consumption;
mod coordinator;
mod coordinators;
mod diagnose;
mod duplicate_names;
mod durable;
mod edge;
mod error;
mod extents;
mod fallback;
mod handover;
mod holders;
mod index;
mod lag;
mod list;
mod log;
mod member;
mod member_commit;
pub mod message;
mod missing_topic;
mod multi_topic;
mod order;
mod poll;
mod progress;
mod queues;
mod reset;
mod route;
pub mod rpc;
mod sample;
mod share;
mod slot;
mod survey;
mod task;
#[cfg(feature = "testing")]
mod testing;
mod transaction;
mod usage;

use std::sync::Arc;

use broker_access::AccessControl;
use broker_coordinator::{CoordinatorHost, StateTopic};
use broker_gossip::Gossip;
use broker_partitions::node::Node;
use broker_publish::PublishService;
use broker_read::ReadService;
use broker_remote::RpcClient;
use broker_topics::Topics;
use broker_topics::internal::GROUPS_ID;
use model::limits::GROUPS_PARTITIONS;

pub(crate) use self::activity::ConsumerActivity;
pub use self::classic::unexpected_answer;
pub use self::compat::{legacy_log, migrate_legacy_groups};
use self::coordinator::Coordinator;
use self::fallback::FALLBACK_PARTITION;
pub use self::index::GroupIndex;
pub(crate) use self::member::check_name;
use self::order::RequestCounter;
pub use self::order::RequestOrder;
pub(crate) use self::progress::Progress;
use self::progress::ProgressExchange;
pub use self::progress::reread_progress;
use self::queues::QueueService;
pub use self::queues::{QueueClient, shared_queue_name};
pub use self::sample::{GroupSample, SampleSelection};

static GROUPS: StateTopic = StateTopic {
    id: GROUPS_ID,
    name: "__groups",
    partitions: GROUPS_PARTITIONS,
    local_log: None,
};

#[derive(Debug)]
pub struct Groups {
    node: Arc<Node>,
    remote: RpcClient,
    access: Arc<AccessControl>,
    topics: Arc<Topics>,
    gossip: Arc<Gossip>,
    read: Arc<ReadService>,
    coordinators: Arc<CoordinatorHost<Coordinator>>,
    progress: Arc<Progress>,
    exchange: Arc<ProgressExchange>,
    queues: Arc<QueueService>,
    requests: RequestCounter,
    pub visits: ConsumerActivity,
}

impl Groups {
    pub fn new(
        read: Arc<ReadService>,
        publish: Arc<PublishService>,
        access: Arc<AccessControl>,
    ) -> Arc<Self> {
        let node = read.node.clone();
        let remote = read.remote.clone();
        let topics = read.topics.clone();
        let gossip = read.gossip.clone();
        let replication = read.replication.clone();

        let progress = Arc::new(Progress::new(Arc::clone(&gossip.progress_changed)));
        let exchange = Arc::new(ProgressExchange {
            node: node.clone(),
            remote: remote.clone(),
            topics: topics.clone(),
            gossip: gossip.clone(),
            progress: progress.clone(),
            writing: tokio::sync::Mutex::default(),
            rewinds: parking_lot::Mutex::default(),
        });

        Arc::new(Self {
            coordinators: CoordinatorHost::new(&GROUPS, node.clone(), topics.clone(), replication),
            queues: Arc::new(QueueService {
                node: node.clone(),
                remote: remote.clone(),
                topics: topics.clone(),
                read: read.clone(),
                publish,
                progress: progress.clone(),
                exchange: exchange.clone(),
                usage: Arc::default(),
                lookups: tokio::sync::Semaphore::new(queues::LOOKUP_BYTES_MAX),
                idle_readers: Default::default(),
            }),
            exchange,
            progress,
            requests: RequestCounter::new(node.id(), node.time()),
            visits: ConsumerActivity::new(node.budget.groups.capacity()),
            node,
            remote,
            access,
            topics,
            gossip,
            read,
        })
    }
}
