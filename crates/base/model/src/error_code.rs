//! The stable error codes that all doors report and clients match on.

use core::fmt;

/// A category of error codes. For most codes, it determines the status that a protocol reports, such as the HTTP
/// status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    Invalid,
    Unauthenticated,
    Denied,
    Missing,
    /// The request is valid, but not in the current state.
    Conflict,
    TooLarge,
    Unsupported,
    Internal,
    Transient,
}

macro_rules! error_codes {
    ($($variant:ident = $text:literal: $class:ident,)*) => {
        /// The reason for a failed request. Each code has a page in `docs/errors/`, and its text never changes.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ErrorCode {
            $(#[doc = concat!("`", $text, "`")] $variant,)*
        }

        impl ErrorCode {
            /// All codes, in alphabetical order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            /// Returns the kind of failure.
            pub const fn class(self) -> ErrorClass {
                match self {
                    $(Self::$variant => ErrorClass::$class,)*
                }
            }

            /// Parses a code from a response. Returns `None` for a code that this release does not know.
            pub fn parse(text: &str) -> Option<Self> {
                match text {
                    $($text => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

error_codes! {
    BodyIncomplete = "body_incomplete": Invalid,
    BodyTimeout = "body_timeout": Invalid,
    BodyTooLarge = "body_too_large": TooLarge,
    Busy = "busy": Transient,
    ClusterUnavailable = "cluster_unavailable": Transient,
    CommitConflict = "commit_conflict": Conflict,
    CommitFailed = "commit_failed": Transient,
    ConditionFailed = "condition_failed": Conflict,
    CoordinatorUnavailable = "coordinator_unavailable": Transient,
    CrossOrigin = "cross_origin": Denied,
    Damaged = "damaged": Internal,
    DiskFull = "disk_full": Transient,
    EmptyPublish = "empty_publish": Invalid,
    ForbiddenHost = "forbidden_host": Denied,
    ForeignCursor = "foreign_cursor": Invalid,
    GroupNotEmpty = "group_not_empty": Conflict,
    IdReused = "id_reused": Conflict,
    InternalError = "internal_error": Internal,
    InvalidBatch = "invalid_batch": Invalid,
    InvalidCursor = "invalid_cursor": Invalid,
    InvalidFrom = "invalid_from": Invalid,
    InvalidGroupName = "invalid_group_name": Invalid,
    InvalidHost = "invalid_host": Invalid,
    InvalidJson = "invalid_json": Invalid,
    InvalidLease = "invalid_lease": Invalid,
    InvalidNodeId = "invalid_node_id": Invalid,
    InvalidPartitions = "invalid_partitions": Invalid,
    InvalidPath = "invalid_path": Invalid,
    InvalidQuery = "invalid_query": Invalid,
    InvalidReplicationFactor = "invalid_replication_factor": Invalid,
    InvalidRequest = "invalid_request": Invalid,
    InvalidSessionTimeout = "invalid_session_timeout": Invalid,
    InvalidSetting = "invalid_setting": Invalid,
    InvalidTopicName = "invalid_topic_name": Invalid,
    JsonTooDeep = "json_too_deep": Invalid,
    LastUser = "last_user": Conflict,
    LeaderUnavailable = "leader_unavailable": Transient,
    LeaseLost = "lease_lost": Conflict,
    LimitReached = "limit_reached": Transient,
    MessageTooLarge = "message_too_large": TooLarge,
    MethodNotAllowed = "method_not_allowed": Unsupported,
    ModeNotAvailable = "mode_not_available": Invalid,
    NoPlace = "no_place": Transient,
    NodeInUse = "node_in_use": Conflict,
    NotAMember = "not_a_member": Conflict,
    NotAuthenticated = "not_authenticated": Unauthenticated,
    NotAuthorized = "not_authorized": Denied,
    NotFound = "not_found": Missing,
    NotRegistered = "not_registered": Transient,
    OffsetOutOfRange = "offset_out_of_range": Conflict,
    OutOfOrderSequence = "out_of_order_sequence": Conflict,
    OutcomeUnknown = "outcome_unknown": Transient,
    PartlyPublished = "partly_published": Transient,
    ProducerFenced = "producer_fenced": Conflict,
    ReadFailed = "read_failed": Internal,
    Rebalanced = "rebalanced": Conflict,
    ReservedName = "reserved_name": Invalid,
    ShuttingDown = "shutting_down": Transient,
    StoreStopped = "store_stopped": Internal,
    TlsRequired = "tls_required": Denied,
    TokenExists = "token_exists": Conflict,
    TooManyConnections = "too_many_connections": Transient,
    TooManyLogins = "too_many_logins": Denied,
    TooManyPartitions = "too_many_partitions": Transient,
    TooManyTopics = "too_many_topics": Transient,
    TopicChanged = "topic_changed": Conflict,
    TopicExists = "topic_exists": Conflict,
    TopicFull = "topic_full": Transient,
    TopicReplaced = "topic_replaced": Conflict,
    Undecodable = "undecodable": Invalid,
    UnknownGroup = "unknown_group": Missing,
    UnknownIssuer = "unknown_issuer": Missing,
    UnknownMessage = "unknown_message": Missing,
    UnknownNode = "unknown_node": Missing,
    UnknownPartition = "unknown_partition": Missing,
    UnknownRule = "unknown_rule": Missing,
    UnknownToken = "unknown_token": Missing,
    UnknownTopic = "unknown_topic": Missing,
    UnknownUser = "unknown_user": Missing,
    UnsupportedMediaType = "unsupported_media_type": Unsupported,
    UnsupportedTransferCoding = "unsupported_transfer_coding": Unsupported,
    UserExists = "user_exists": Conflict,
    WebsocketRequired = "websocket_required": Invalid,
    WrongGroupKind = "wrong_group_kind": Conflict,
    WrongTopic = "wrong_topic": Conflict,
}

impl ErrorCode {
    /// Returns true if the node cannot serve the request now, but may later. Over HTTP these codes have the status 503.
    pub const fn is_transient(self) -> bool {
        matches!(self.class(), ErrorClass::Transient)
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
