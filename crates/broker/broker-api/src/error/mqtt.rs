//! The errors of requests about MQTT sessions and names that clients make through other protocols.

use thiserror::Error;

use super::{AccessDenied, FetchError, Outage};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MqttError {
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error("no MQTT session has this client id; `hark mqtt sessions` lists them")]
    UnknownSession,
    #[error("the session was resumed while it was being deleted; try again")]
    Resumed,
    #[error("'max' must lie between 1 and {0}")]
    PageSize(usize),
    #[error("an MQTT client id or name has at most 65535 bytes")]
    TooLong,
    #[error("this MQTT name has no retained message")]
    NotRetained,
    #[error("give a condition, such as a state, so that all sessions are not deleted by mistake")]
    NoCondition,
    #[error(
        "this is not the cursor of a stream of MQTT filters; give an event's id back exactly as it was received"
    )]
    InvalidCursor,
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    Limit(String),
    #[error("{0}")]
    Rejected(String),
    #[error("{0}")]
    Unavailable(String),
}
codes!(MqttError, Self::Fetch(inner) => inner {
    Self::UnknownSession | Self::NotRetained => NotFound;
    Self::Resumed | Self::Unavailable(_) => ClusterUnavailable;
    Self::PageSize(_) | Self::TooLong | Self::NoCondition | Self::Rejected(_) => InvalidRequest;
    Self::InvalidCursor => InvalidCursor;
    Self::Denied(_) => NotAuthorized;
    Self::TooLarge(_) => MessageTooLarge;
    Self::Limit(_) => LimitReached;
});

impl From<AccessDenied> for MqttError {
    fn from(denied: AccessDenied) -> Self {
        Self::Fetch(denied.into())
    }
}

impl From<Outage> for MqttError {
    fn from(why: Outage) -> Self {
        Self::Fetch(FetchError::Unavailable(why))
    }
}
