//! The reasons for which the node ends a connection or refuses a packet (section 2.4).

use std::fmt;

use model::ErrorCode;
use mqtt::presence::Reason;
use mqtt::{NameError, Refusal, RefusalReason};
use rmqtt_codec::error::DecodeError;

pub(crate) const MALFORMED: u8 = 0x81;
pub(crate) const PROTOCOL_ERROR: u8 = 0x82;
pub(crate) const REJECTED: u8 = 0x83;
pub(crate) const UNSUPPORTED_VERSION: u8 = 0x84;
pub(crate) const INVALID_CLIENT_ID: u8 = 0x85;
pub(crate) const BAD_LOGIN: u8 = 0x86;
pub(crate) const NOT_AUTHORIZED: u8 = 0x87;
pub(crate) const UNAVAILABLE: u8 = 0x88;
pub(crate) const BUSY: u8 = 0x89;
pub(crate) const SHUTTING_DOWN: u8 = 0x8B;
pub(crate) const BAD_AUTHENTICATION_METHOD: u8 = 0x8C;
pub(crate) const KEEP_ALIVE_TIMEOUT: u8 = 0x8D;
pub(crate) const TAKEN_OVER: u8 = 0x8E;
pub(crate) const INVALID_FILTER: u8 = 0x8F;
pub(crate) const INVALID_NAME: u8 = 0x90;
pub(crate) const RECEIVE_MAXIMUM_EXCEEDED: u8 = 0x93;
pub(crate) const INVALID_ALIAS: u8 = 0x94;
pub(crate) const TOO_LARGE: u8 = 0x95;
pub(crate) const QUOTA_EXCEEDED: u8 = 0x97;
pub(crate) const ADMINISTRATIVE_ACTION: u8 = 0x98;

/// The reason for refusing a packet or ending a connection: an MQTT 5 reason code, and a text for the client and the
/// log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProtocolFault {
    pub(crate) code: u8,
    pub(crate) text: String,
}

impl ProtocolFault {
    pub(crate) fn new(code: u8, text: impl ToString) -> Self {
        let text = door::Refusal::new(ErrorCode::InvalidRequest, text)
            .message()
            .to_owned();
        Self { code, text }
    }

    pub(crate) fn unless(is_valid: bool, code: u8, text: &str) -> Result<(), Self> {
        is_valid.then_some(()).ok_or_else(|| Self::new(code, text))
    }

    pub(crate) const fn reason(&self) -> Reason {
        match self.code {
            REJECTED => Reason::Rejected,
            BAD_LOGIN | BAD_AUTHENTICATION_METHOD => Reason::BadLogin,
            NOT_AUTHORIZED => Reason::NotAuthorized,
            UNAVAILABLE | BUSY => Reason::Unavailable,
            SHUTTING_DOWN => Reason::Shutdown,
            KEEP_ALIVE_TIMEOUT => Reason::KeepAliveTimeout,
            TAKEN_OVER => Reason::TakenOver,
            TOO_LARGE => Reason::TooLarge,
            QUOTA_EXCEEDED => Reason::Quota,
            ADMINISTRATIVE_ACTION => Reason::Deleted,
            _ => Reason::ProtocolError,
        }
    }

    pub(crate) fn of_name(error: NameError, code: u8) -> Self {
        Self::new(
            if error == NameError::Null {
                MALFORMED
            } else {
                code
            },
            error,
        )
    }
}

impl From<Refusal> for ProtocolFault {
    fn from(refusal: Refusal) -> Self {
        let code = match refusal.reason {
            RefusalReason::NotAuthorized => NOT_AUTHORIZED,
            RefusalReason::TooLarge => TOO_LARGE,
            RefusalReason::Quota => QUOTA_EXCEEDED,
            RefusalReason::Rejected => REJECTED,
            RefusalReason::Unavailable => UNAVAILABLE,
            RefusalReason::TakenOver => TAKEN_OVER,
            RefusalReason::Deleted => ADMINISTRATIVE_ACTION,
            RefusalReason::ReceiveMaximum => RECEIVE_MAXIMUM_EXCEEDED,
            RefusalReason::ProtocolError => PROTOCOL_ERROR,
        };
        Self::new(code, refusal.text)
    }
}

impl From<DecodeError> for ProtocolFault {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::InvalidClientId => {
                Self::new(INVALID_CLIENT_ID, "a persistent session needs a client id")
            }
            DecodeError::InvalidTopicFilter => {
                Self::new(PROTOCOL_ERROR, "a topic filter is missing or empty")
            }
            error => Self::new(MALFORMED, format_args!("the packet is malformed ({error})")),
        }
    }
}

impl fmt::Display for ProtocolFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
