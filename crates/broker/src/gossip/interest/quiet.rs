//! Reads that leave no trace. A node that is read from subscribes to gossiped topics; a link or an image on any web page must
//! not make it do so.

use model::TopicName;
use tokio::task_local;

use crate::gossip::Gossip;

task_local! {
    /// Set while such a read runs, for it passes through everything that reads.
    static QUIET: ();
}

/// Runs a read that does not subscribe the node. It finds what the node has.
pub async fn quietly<T>(read: impl Future<Output = T>) -> T {
    QUIET.scope((), read).await
}

/// Whether the caller must leave no trace.
pub(crate) fn is_quiet() -> bool {
    QUIET.try_with(|()| ()).is_ok()
}

impl Gossip {
    /// Whether this node has all of a topic that it needs to read it quietly.
    pub(crate) fn can_read_quietly(&self, name: &TopicName) -> bool {
        let topic = self.topics.gossiped_by_name(name);
        topic.is_none_or(|it| self.keepers(&it).contains(&self.node.id()))
    }
}
