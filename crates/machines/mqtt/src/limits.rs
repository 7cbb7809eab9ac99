//! The limits that MQTT clients see. `docs/mqtt.md` lists them.

/// The maximum number of QoS 1 and QoS 2 publishes that a client may have in flight: the node's Receive Maximum.
pub const RECEIVE_MAX: u16 = 1024;
/// The maximum number of in-flight publishes to a client, even if the client allows more.
pub const WINDOW_MAX: u16 = 256;
/// The maximum number of in-flight publishes to a client whose persistent session is in a node's local log and has a
/// QoS 2 subscription. It is the size of each node's range of QoS 2 packet ids.
pub const LOCAL_WINDOW_MAX: u16 = 15;
pub const ALIASES_MAX: u16 = 16;
pub const SUBSCRIPTIONS_MAX: usize = 10_000;
/// The maximum stored size of a session's subscriptions. It keeps a whole session within one batch.
pub const SUBSCRIPTION_BYTES_MAX: usize = 8 << 20;
/// The maximum number of entries in one page of a listing for operators.
pub const LIST_MAX: usize = 1_000;
/// The total size of the client ids, names or filters at which a page of a listing ends.
pub const LIST_BYTES_MAX: usize = 256 << 10;
