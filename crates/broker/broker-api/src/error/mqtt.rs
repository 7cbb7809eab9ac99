//! The errors of listing, describing and deleting MQTT sessions.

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
}
codes!(MqttError, Self::Fetch(inner) => inner {
    Self::UnknownSession => NotFound;
    Self::Resumed => ClusterUnavailable;
    Self::PageSize(_) | Self::TooLong => InvalidRequest;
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
