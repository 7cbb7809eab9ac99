//! The reasons for disconnects and refusals. Their names appear in logs, metrics, events and the HTTP API.

use crate::RefusalReason;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The client has sent DISCONNECT.
    Normal,
    ConnectionLost,
    KeepAliveTimeout,
    TakenOver,
    Deleted,
    Shutdown,
    NodeLost,
    ProtocolError,
    BadLogin,
    NotAuthorized,
    TooLarge,
    Quota,
    Rejected,
    Unavailable,
}

impl Reason {
    /// All variants, in the order of declaration.
    pub const ALL: [Self; 14] = [
        Self::Normal,
        Self::ConnectionLost,
        Self::KeepAliveTimeout,
        Self::TakenOver,
        Self::Deleted,
        Self::Shutdown,
        Self::NodeLost,
        Self::ProtocolError,
        Self::BadLogin,
        Self::NotAuthorized,
        Self::TooLarge,
        Self::Quota,
        Self::Rejected,
        Self::Unavailable,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::ConnectionLost => "connection_lost",
            Self::KeepAliveTimeout => "keep_alive_timeout",
            Self::TakenOver => "taken_over",
            Self::Deleted => "deleted",
            Self::Shutdown => "shutdown",
            Self::NodeLost => "node_lost",
            Self::ProtocolError => "protocol_error",
            Self::BadLogin => "bad_login",
            Self::NotAuthorized => "not_authorized",
            Self::TooLarge => "too_large",
            Self::Quota => "quota",
            Self::Rejected => "rejected",
            Self::Unavailable => "unavailable",
        }
    }

    /// Returns true if a packet can be refused for this reason. The others only end connections.
    pub const fn is_refusal(self) -> bool {
        self as u8 >= Self::ProtocolError as u8
    }
}

impl From<RefusalReason> for Reason {
    fn from(reason: RefusalReason) -> Self {
        match reason {
            RefusalReason::NotAuthorized => Self::NotAuthorized,
            RefusalReason::TooLarge => Self::TooLarge,
            RefusalReason::Quota => Self::Quota,
            RefusalReason::Rejected => Self::Rejected,
            RefusalReason::Unavailable => Self::Unavailable,
            RefusalReason::TakenOver => Self::TakenOver,
            RefusalReason::Deleted => Self::Deleted,
            RefusalReason::ReceiveMaximum | RefusalReason::ProtocolError => Self::ProtocolError,
        }
    }
}
