//! Consumer groups: the driver of the coordinator state machine in the `groups` crate.
//!
//! As in Kafka, a group's name hashes to a partition of the internal topic `__groups`, whose leader is the group's
//! coordinator. The coordinator restores its groups from that partition, and persists their state there.

mod activity;
mod admin;
mod backlog;
mod blocked;
mod classic;
mod commit;
mod compat;
mod coordinator;
mod coordinators;
mod diagnose;
mod duplicate_names;
mod error;
mod extents;
mod fallback;
mod growth;
mod handover;
mod index;
mod initial_offsets;
mod lag;
mod list;
mod log;
mod member;
mod member_commit;
mod missing_topic;
mod multi_topic;
mod poll;
mod predecessor;
mod progress;
mod queues;
mod route;
mod slot;
mod survey;
mod task;
#[cfg(feature = "testing")]
mod testing;

use std::sync::Arc;

use broker_gossip::Gossip;
use broker_partitions::node::Node;
use broker_publish::PublishService;
use broker_read::ReadService;
use broker_remote::Remote;
use broker_replication::Replication;
use broker_topics::Topics;

pub(crate) use self::activity::ConsumerActivity;
pub use self::classic::unexpected_answer;
pub use self::compat::{legacy_log, migrate_legacy_groups};
pub(crate) use self::coordinators::Coordinators;
pub use self::fallback::FALLBACK_PARTITION;
pub use self::index::GroupIndex;
pub(crate) use self::log::GROUPS_TOPIC;
pub(crate) use self::member::check_name;
pub(crate) use self::progress::Progress;
pub use self::progress::reread_progress;
use self::queues::QueueServices;

#[derive(Debug)]
pub struct Groups {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    replication: Arc<Replication>,
    gossip: Arc<Gossip>,
    read: Arc<ReadService>,
    pub coordinators: Coordinators,
    progress: Arc<Progress>,
    queue_services: Arc<QueueServices>,
    pub visits: ConsumerActivity,
}

impl Groups {
    pub fn new(
        node: Arc<Node>,
        remote: Remote,
        topics: Arc<Topics>,
        replication: Arc<Replication>,
        gossip: Arc<Gossip>,
        read: Arc<ReadService>,
        publish: Arc<PublishService>,
    ) -> Arc<Self> {
        let progress = Arc::new(Progress::new(Arc::clone(&gossip.progress_changed)));
        Arc::new(Self {
            coordinators: Coordinators::default(),
            queue_services: Arc::new(QueueServices {
                node: Arc::clone(&node),
                topics: Arc::clone(&topics),
                read: Arc::clone(&read),
                publish,
                progress: Arc::clone(&progress),
                bytes: 0.into(),
            }),
            progress,
            visits: ConsumerActivity::default(),
            node,
            remote,
            topics,
            replication,
            gossip,
            read,
        })
    }
}
