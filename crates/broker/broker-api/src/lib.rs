//! The request and response types of the broker's API.

mod access;
mod browse;
mod chain;
mod classic;
mod configuration;
mod diagnosis;
pub mod environment;
pub mod error;
mod failed_copies;
mod groups;
mod health;
mod ids;
mod key_filter;
mod lists;
mod lookup;
mod multi_topic;
mod node_set;
mod preview;
mod progress;
mod publish;
mod queues;
mod read;
mod routes;
mod scheduled;
mod search;
pub mod settings;
mod share;
mod share_groups;
mod stats;
mod status;
mod timestamps;
mod topics;
mod totals;
mod transactions;

use std::time::Duration;

pub use catalog::{ReplicationChanges, ReplicationSettings, TopicChanges, TopicSettings};
use memory::MemoryPlan;
pub use model::Delivered;
use model::Mode;
pub use replica::Lag;
pub use wire::cursor::{FOLLOWED_PARTITIONS_MAX, FOLLOWED_TOPICS_MAX, IdPrefix, Origin};
pub use wire::cursor::{MultiCursor, MultiCursorError};

pub use self::access::*;
pub use self::browse::{BrowsePage, BrowseRequest, BrowsedRecord, cursor_at, truncated_copy};
pub use self::chain::*;
pub use self::classic::*;
pub use self::configuration::*;
pub use self::diagnosis::{DiagnosticFinding, GroupReport};
pub use self::failed_copies::{DeadLetterSource, DeadLetterSources, FAILURE_PREFIX, failure_fact};
pub use self::groups::*;
pub use self::health::{EdgeReport, NodeHealth, RepairStats, StoreCondition, headroom_of};
pub use self::ids::{
    GENERATED_ID_PREFIX, ID_HEADER, ID_SOURCE_HEADER, ID_WINDOW, check_id, has_foreign_id, has_id,
    id_of, is_generated_id, is_id, is_trace_context, set_id,
};
pub use self::key_filter::KeyFilter;
pub use self::lists::*;
pub use self::lookup::{Lookup, Staleness};
pub use self::multi_topic::*;
pub use self::node_set::NodeSet;
pub use self::preview::DeletionReason;
pub use self::progress::*;
pub use self::publish::*;
pub use self::queues::*;
pub use self::read::*;
pub use self::routes::*;
pub use self::scheduled::*;
pub use self::search::{MessageMatcher, SearchFields, SearchFilter, TextSearch};
pub use self::settings::check_settings;
pub use self::share::ReadAllowance;
pub use self::share_groups::*;
pub use self::stats::*;
pub use self::status::*;
pub use self::timestamps::*;
pub use self::topics::*;
pub use self::totals::{EmptyTopicOutcome, Predecessor, TopicTotals};
pub use self::transactions::*;

#[derive(Debug, Clone)]
pub struct BrokerOptions {
    pub node_name: Option<String>,
    /// True if this broker supplies the node names that `with_node_names` adds to log lines and errors. At most one
    /// broker per process may do so.
    pub names_nodes_in_messages: bool,
    pub auto_create_topics: bool,
    pub default_partitions: u32,
    /// The default replication factor, capped by the number of nodes.
    pub default_copies: u16,
    pub default_mode: Mode,
    /// The time that a partition's ISR must be stable before leadership returns to its preferred leader.
    pub preferred_leader_delay: Duration,
    /// The retention of the committed offsets of an empty group.
    pub commit_retention: Duration,
    pub retention_interval: Duration,
    /// The time that the first rebalance of a group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// The time for which a node must be down before its replicas are rebuilt on other nodes.
    pub rebuild_after: Duration,
    /// The rate, in bytes per second, at which this node copies the replicas that it rebuilds.
    pub rebuild_rate: u64,
    /// The rate, in bytes per second, at which this node scrubs (verifies) its stored records; 0 disables scrubbing.
    pub scrub_rate: u64,
    /// The time for which MQTT publishes with QoS 0 may be delayed, so that they share one sync.
    pub mqtt_linger: Duration,
    /// The defaults for settings that a topic leaves unset. A change at restart also affects existing topics. To opt
    /// out of a default retention, a topic sets [`UNLIMITED`].
    pub topic_defaults: TopicSettings,
    pub memory: MemoryPlan,
    /// True on an edge node that still has to upload records which its hubs have lost.
    pub has_lost_records: bool,
    /// True if this node creates the topic for the events of MQTT clients.
    pub mqtt_events: bool,
}

/// The defaults of `hark serve`, on a machine with ample memory.
impl Default for BrokerOptions {
    fn default() -> Self {
        Self {
            node_name: None,
            names_nodes_in_messages: false,
            auto_create_topics: true,
            default_partitions: 1,
            default_copies: 3,
            default_mode: Mode::Leader,
            preferred_leader_delay: Duration::from_secs(10),
            commit_retention: model::limits::COMMIT_RETENTION_DEFAULT,
            retention_interval: Duration::from_secs(30),
            initial_rebalance_delay: Duration::from_millis(200),
            rebuild_after: Duration::from_secs(15 * 60),
            rebuild_rate: 50 << 20,
            scrub_rate: 4 << 20,
            mqtt_linger: Duration::ZERO,
            topic_defaults: TopicSettings::default(),
            memory: MemoryPlan::default(),
            has_lost_records: false,
            mqtt_events: false,
        }
    }
}
