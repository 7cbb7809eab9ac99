//! The stable error codes that all doors report and clients match on.

use core::fmt;

macro_rules! error_codes {
    ($($variant:ident = $text:literal,)*) => {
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
    BodyIncomplete = "body_incomplete",
    BodyTimeout = "body_timeout",
    BodyTooLarge = "body_too_large",
    Busy = "busy",
    ClusterUnavailable = "cluster_unavailable",
    CommitFailed = "commit_failed",
    CoordinatorUnavailable = "coordinator_unavailable",
    CrossOrigin = "cross_origin",
    Damaged = "damaged",
    DiskFull = "disk_full",
    EmptyPublish = "empty_publish",
    ForbiddenHost = "forbidden_host",
    ForeignCursor = "foreign_cursor",
    GroupNotEmpty = "group_not_empty",
    IdReused = "id_reused",
    InternalError = "internal_error",
    InvalidBatch = "invalid_batch",
    InvalidCursor = "invalid_cursor",
    InvalidFrom = "invalid_from",
    InvalidGroupName = "invalid_group_name",
    InvalidHost = "invalid_host",
    InvalidJson = "invalid_json",
    InvalidLease = "invalid_lease",
    InvalidNodeId = "invalid_node_id",
    InvalidPartitions = "invalid_partitions",
    InvalidPath = "invalid_path",
    InvalidQuery = "invalid_query",
    InvalidReplicationFactor = "invalid_replication_factor",
    InvalidRequest = "invalid_request",
    InvalidSessionTimeout = "invalid_session_timeout",
    InvalidSetting = "invalid_setting",
    InvalidTopicName = "invalid_topic_name",
    JsonTooDeep = "json_too_deep",
    LastUser = "last_user",
    LeaderUnavailable = "leader_unavailable",
    LeaseLost = "lease_lost",
    LimitReached = "limit_reached",
    MessageTooLarge = "message_too_large",
    MethodNotAllowed = "method_not_allowed",
    ModeNotAvailable = "mode_not_available",
    NoPlace = "no_place",
    NodeInUse = "node_in_use",
    NotAMember = "not_a_member",
    NotAuthenticated = "not_authenticated",
    NotAuthorized = "not_authorized",
    NotFound = "not_found",
    NotRegistered = "not_registered",
    OffsetOutOfRange = "offset_out_of_range",
    OutOfOrderSequence = "out_of_order_sequence",
    OutcomeUnknown = "outcome_unknown",
    PartlyPublished = "partly_published",
    ProducerFenced = "producer_fenced",
    ReadFailed = "read_failed",
    Rebalanced = "rebalanced",
    ReservedName = "reserved_name",
    ShuttingDown = "shutting_down",
    StoreStopped = "store_stopped",
    TlsRequired = "tls_required",
    TokenExists = "token_exists",
    TooManyConnections = "too_many_connections",
    TooManyLogins = "too_many_logins",
    TooManyPartitions = "too_many_partitions",
    TooManyTopics = "too_many_topics",
    TopicExists = "topic_exists",
    TopicReplaced = "topic_replaced",
    Undecodable = "undecodable",
    UnknownGroup = "unknown_group",
    UnknownMessage = "unknown_message",
    UnknownNode = "unknown_node",
    UnknownPartition = "unknown_partition",
    UnknownRule = "unknown_rule",
    UnknownToken = "unknown_token",
    UnknownTopic = "unknown_topic",
    UnknownUser = "unknown_user",
    UnsupportedMediaType = "unsupported_media_type",
    UnsupportedTransferCoding = "unsupported_transfer_coding",
    UserExists = "user_exists",
    WebsocketRequired = "websocket_required",
    WrongGroupKind = "wrong_group_kind",
    WrongTopic = "wrong_topic",
}

impl ErrorCode {
    /// Returns true if the node cannot serve the request now, but may later. Over HTTP these codes have the status 503.
    pub const fn is_transient(self) -> bool {
        use ErrorCode::*;
        matches!(
            self,
            Busy | ClusterUnavailable
                | CommitFailed
                | CoordinatorUnavailable
                | DiskFull
                | LeaderUnavailable
                | LimitReached
                | NoPlace
                | NotRegistered
                | OutcomeUnknown
                | PartlyPublished
                | ShuttingDown
                | TooManyConnections
                | TooManyPartitions
                | TooManyTopics
        )
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
