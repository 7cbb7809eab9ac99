//! Failure detection by gossip among the nodes of a cluster.
//!
//! Membership is advisory: it reports liveness to the controller, and the catalog decides. Gossip alone never fences,
//! moves, replaces or stops a node. A removed node still has the cluster key, so even an authenticated datagram may
//! lie.
//!
//! By design, gossip carries no node state other than liveness, and nothing about topics.
//!
//! Start with [`Swim`], the sans-I/O state machine. [`Gossip`] runs it over UDP and publishes a [`MemberView`]. The
//! rest of the node uses the [`Membership`] trait.

mod codec;
mod gossip;
mod identity;
mod profile;
mod random;
mod swim;
mod view;

use std::fmt::Debug;
use std::sync::Arc;

use model::{BootId, Incarnation, NodeId};
use tokio::sync::watch;

pub use gossip::{Gossip, GossipCounters, GossipInbox, GossipOptions, MemberSyncClient};
pub use identity::MemberId;
pub use model::Clock;
pub use profile::SwimTimings;
pub use swim::{Input, Output, ResolvedMember, Swim, SwimCounters};
pub use view::{Liveness, MemberRow, MemberView, ObservedMember};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredMember {
    pub id: NodeId,
    /// The node's peer address, as `host:port`.
    pub address: String,
    /// The node's latest process that the catalog has registered. Gossip about a later process is ignored.
    pub process: (Incarnation, BootId),
}

/// This node's view of which nodes are alive.
pub trait Membership: Debug + Send + Sync + 'static {
    fn view(&self) -> Arc<MemberView>;

    /// Subscribes to changes of the view. Subscribers are not notified if only a round-trip time has changed.
    fn watch(&self) -> watch::Receiver<Arc<MemberView>>;

    /// Sets the nodes of the cluster; this node may be omitted. Messages from unlisted nodes are ignored.
    fn set_member_list(&self, member_list: Vec<RegisteredMember>);
}
