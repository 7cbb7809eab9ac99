//! The failures that a client is notified of.

use alloc::string::ToString;
use alloc::sync::Arc;

use thiserror::Error;

/// The reason why the node refuses a packet or closes a connection, with a text for the client.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct Refusal {
    pub reason: RefusalReason,
    pub text: Arc<str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalReason {
    NotAuthorized,
    TooLarge,
    /// A limit or a memory budget is reached.
    Quota,
    /// Valid MQTT that a topic does not accept.
    Rejected,
    /// A temporary failure, or an unknown outcome. It closes the connection, so that the client resends its
    /// unacknowledged packets.
    Unavailable,
    TakenOver,
    /// An operator has deleted the session.
    Deleted,
    ReceiveMaximum,
    /// A packet that is not allowed in the current state of its QoS exchange.
    ProtocolError,
}

impl Refusal {
    pub fn new(reason: RefusalReason, text: impl ToString) -> Self {
        let text = text.to_string().into();
        Self { reason, text }
    }
}
