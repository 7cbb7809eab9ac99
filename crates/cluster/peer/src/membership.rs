//! Who is alive: gossip among the nodes of a cluster.
//!
//! Membership suggests, the catalog decides. What a node learns here (somebody does not answer, somebody
//! is back) is passed to the controller; nobody is fenced, moved, replaced or stopped by gossip alone. A removed
//! node still has the cluster key, so anything may be written in a datagram that opens.
//!
//! Absent by design: state of nodes other than their liveness, and any topic.
//!
//! Where to start: [`Swim`] is the protocol as a machine, without a socket or a clock; [`Gossip`] lets it
//! run over UDP; [`MemberView`] is what comes out; [`Membership`] is how the rest of a node sees it.

mod codec;
mod fixed;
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

pub use fixed::Fixed;
pub use gossip::{Exchange, Gossip, GossipCounters, GossipInbox, GossipOptions};
pub use identity::MemberId;
pub use model::Clock;
pub use profile::Profile;
pub use swim::{Input, Listed, Output, Swim, SwimCounters};
pub use view::{Liveness, MemberRow, MemberSeen, MemberView};

/// A node of the cluster, as the catalog has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registered {
    /// Which.
    pub id: NodeId,
    /// Where other nodes reach it: `host:port`.
    pub address: String,
    /// Its last start. A process that claims to be a later one is not believed.
    pub process: (Incarnation, BootId),
}

/// Who is alive, as far as this node sees.
pub trait Membership: Debug + Send + Sync + 'static {
    /// What is seen now.
    fn view(&self) -> Arc<MemberView>;

    /// Notified when a node comes, goes or is suspected; not when only a round trip changed.
    fn watch(&self) -> watch::Receiver<Arc<MemberView>>;

    /// The nodes of the cluster, this one among them or not. Nobody else is heard, or counted.
    fn set_roster(&self, roster: Vec<Registered>);

    /// A connection to this node does not work, or works again. Kept to this node, and forgotten soon.
    fn report_link(&self, node: NodeId, works: bool);
}
