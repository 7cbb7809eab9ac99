//! A process-wide table of node names for log lines and error messages, which are formatted without access to a broker.

use model::NodeId;
use parking_lot::RwLock;
use sorted::SortedMap;

/// Nothing may be logged while this lock is held, because the log formatter takes it.
static NAMES: RwLock<SortedMap<NodeId, String>> = RwLock::new(SortedMap::new());

/// Adds names to the nodes that a message mentions, as in `node 2 (C) is down`. The names are those of the broker with
/// [`BrokerOptions::names_nodes_in_messages`](broker_api::BrokerOptions::names_nodes_in_messages).
pub fn with_node_names(message: &str) -> String {
    let names = NAMES.read();
    redact::mentions::name_nodes(message, |id| names.get(&NodeId(id)).map(String::as_str))
}

pub(super) fn set_names(names: SortedMap<NodeId, String>) {
    *NAMES.write() = names;
}
