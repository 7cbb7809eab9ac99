//! The protocol-neutral error of a request. Each door maps its code to a status of its own protocol.

use broker::{
    AccessDenied, AccessError, BackupError, FetchError, GroupError, LeaseError, MqttError,
    MultiCursorError, NodeError, PublishError, ScheduleError, SelectionError, TopicError,
    TransactError, TransactionError, lease_error_code,
};
use listener::LimitError;
use model::{ErrorCode, Offset, PartitionIndex};

/// Maximum length of a message before escaping, so that no response echoes a large input.
const MESSAGE_CHARS_MAX: usize = 400;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    code: ErrorCode,
    message: String,
    details: Option<RefusalDetails>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalDetails {
    /// The requested offset is out of range. The partition holds the offsets `start..end`.
    OutOfRange {
        partition: PartitionIndex,
        start: Offset,
        end: Offset,
    },
    /// The requested records are damaged on disk. Intact records continue at `resume_at`.
    Damaged {
        partition: PartitionIndex,
        resume_at: Offset,
    },
}

impl Refusal {
    /// Creates a refusal. Adds the names of the nodes that `message` mentions, redacts its secrets, truncates it, and escapes
    /// its control characters.
    pub fn new(code: ErrorCode, message: impl ToString) -> Self {
        Self {
            code,
            message: printable(&broker::with_node_names(&message.to_string())),
            details: None,
        }
    }

    pub const fn code(&self) -> ErrorCode {
        self.code
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    pub const fn details(&self) -> Option<RefusalDetails> {
        self.details
    }
}

macro_rules! from_broker_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for Refusal {
            fn from(error: $error) -> Self {
                Self::new(error.code(), error)
            }
        }
    )*};
}

from_broker_errors!(
    AccessError,
    BackupError,
    MqttError,
    NodeError,
    PublishError,
    ScheduleError,
    TopicError,
    TransactError,
    TransactionError
);

impl From<SelectionError> for Refusal {
    fn from(error: SelectionError) -> Self {
        match error {
            SelectionError::Name(_) => Self::new(ErrorCode::InvalidTopicName, error),
            SelectionError::TooMany => Self::new(ErrorCode::InvalidRequest, error),
        }
    }
}

impl From<MultiCursorError> for Refusal {
    fn from(error: MultiCursorError) -> Self {
        Self::new(ErrorCode::InvalidCursor, error)
    }
}

impl From<LeaseError> for Refusal {
    fn from(error: LeaseError) -> Self {
        Self::new(lease_error_code(error), error)
    }
}

impl From<AccessDenied> for Refusal {
    fn from(denied: AccessDenied) -> Self {
        AccessError::from(denied).into()
    }
}

impl From<FetchError> for Refusal {
    fn from(error: FetchError) -> Self {
        let details = match error {
            FetchError::OutOfRange {
                partition,
                start,
                end,
                ..
            } => Some(RefusalDetails::OutOfRange {
                partition,
                start,
                end,
            }),
            FetchError::Damaged {
                partition,
                resume_at,
                ..
            } => Some(RefusalDetails::Damaged {
                partition,
                resume_at,
            }),
            _ => None,
        };

        Self {
            details,
            ..Self::new(error.code(), error)
        }
    }
}

impl From<GroupError> for Refusal {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Fetch(inner) => inner.into(),
            GroupError::InTopic { ref cause, .. } => Self {
                details: Self::from(FetchError::clone(cause)).details,
                ..Self::new(error.code(), &error)
            },
            error => Self::new(error.code(), error),
        }
    }
}

impl From<LimitError> for Refusal {
    fn from(error: LimitError) -> Self {
        use LimitError::*;
        let code = match error {
            RequestMemory(_) | AnswerMemory | TooSlow => ErrorCode::Busy,
            BodyTimeout => ErrorCode::BodyTimeout,
            BodyBroken | InvalidGzip => ErrorCode::BodyIncomplete,
            BodyTooLarge(_) | ExpandsTooMuch(_) => ErrorCode::BodyTooLarge,
            DecompressionFailed => ErrorCode::InternalError,
            Connections(_) | Readers(_) | Quota(_) | StreamingCalls | Descriptors => {
                ErrorCode::TooManyConnections
            }
            PlainText => ErrorCode::TlsRequired,
            Closing => ErrorCode::ShuttingDown,
            Starting => ErrorCode::NotRegistered,
        };
        Self::new(code, error)
    }
}

fn printable(message: &str) -> String {
    let message = redact::excerpt(message, MESSAGE_CHARS_MAX);
    let clean = |c: char| !c.is_control() && !is_bidi_control(c);
    if message.chars().all(clean) {
        return message;
    }
    let mut out = String::with_capacity(MESSAGE_CHARS_MAX);
    for c in message.chars() {
        if clean(c) {
            out.push(c);
        } else {
            out.extend(c.escape_unicode());
        }
    }
    out
}

const fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_are_made_printable_and_truncated() {
        let refusal = Refusal::new(ErrorCode::InvalidQuery, "a\u{1b}[31m\0\u{202e}b");
        assert_eq!(refusal.message(), "a\\u{1b}[31m\\u{0}\\u{202e}b");
        let long = Refusal::new(ErrorCode::InvalidQuery, "é".repeat(100_000));
        assert_eq!(long.message().chars().count(), MESSAGE_CHARS_MAX);
    }
}
