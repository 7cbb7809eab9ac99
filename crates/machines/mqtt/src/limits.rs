//! The limits that MQTT clients see. `docs/mqtt.md` lists them.

/// The QoS 1 and QoS 2 publishes that a client may have open: the node's Receive Maximum.
pub const RECEIVE_MAX: u16 = 1024;
/// The open publishes towards a client, however many it allows.
pub const WINDOW_MAX: u16 = 256;
/// The same for a persistent session in a node's local log, if it has a subscription with QoS 2.
pub const LOCAL_WINDOW_MAX: u16 = 15;
pub const ALIASES_MAX: u16 = 16;
pub const SUBSCRIPTIONS_MAX: usize = 10_000;
/// The stored size of a session's subscriptions. Keeps a whole session within one batch.
pub const SUBSCRIPTION_BYTES_MAX: usize = 8 << 20;
/// The entries in one page of an operator's list.
pub const LIST_MAX: usize = 1_000;
/// The size of the client ids, names or filters at which such a page ends.
pub const LIST_BYTES_MAX: usize = 256 << 10;
