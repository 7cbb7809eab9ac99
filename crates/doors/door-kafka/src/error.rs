//! Errors within a response, and the reasons for closing a connection.

use std::io;

use broker::{AccessDenied, AccessError, FetchError, GroupError, PublishError, TopicError};
use door::Refusal;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use listener::LimitError;
use model::ErrorCode;
use thiserror::Error;

/// The error of a request, or of one of its topics, partitions or groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaError {
    pub code: ResponseError,
    pub message: StrBytes,
}

/// The reason for closing a connection. The protocol has no response for a request that cannot be decoded.
#[derive(Debug, Error)]
pub enum CloseReason {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Limit(#[from] LimitError),
    #[error(
        "the request has {bytes} bytes, and at most {max} are allowed; check that the client's security.protocol fits this port, or send smaller requests"
    )]
    RequestSize { bytes: i32, max: usize },
    #[error("it is an HTTP request, which belongs on the client port")]
    Http,
    #[error("the request ends within its header")]
    ShortHeader,
    #[error("API {key} is not served in version {version}")]
    Unsupported { key: i16, version: i16 },
    #[error("the {api} request of version {version} is malformed, or has too many fields: {why}")]
    Malformed {
        api: &'static str,
        version: i16,
        why: String,
    },
    #[error("the response cannot be encoded: {0}")]
    Unencodable(String),
    #[error("{}", .0.message)]
    Refused(KafkaError),
    /// The client's credentials are wrong. The broker has already logged the failed login, at a limited rate.
    #[error("{}", .0.message)]
    LoginRejected(KafkaError),
    #[error(
        "the client has not logged in, which this cluster requires; set security.protocol to SASL_SSL or SASL_PLAINTEXT, or use a client certificate"
    )]
    LoginRequired,
    #[error(
        "this node is cut off from the majority, so the client should ask another node for the leader"
    )]
    CutOff,
    #[error("another request came during a SASL login")]
    LoginIncomplete,
    #[error(transparent)]
    LoginEnded(AccessDenied),
}

impl KafkaError {
    /// Creates an error. Redacts and truncates `message` like a [`Refusal`].
    pub fn new(code: ResponseError, message: impl ToString) -> Self {
        let refusal = Refusal::new(ErrorCode::InvalidRequest, message);
        Self {
            code,
            ..refusal.into()
        }
    }

    pub(crate) fn cut_off(code: ResponseError) -> Self {
        Self::new(code, "this node is cut off from the majority")
    }

    /// Replaces the code of an authorization error, which is `TOPIC_AUTHORIZATION_FAILED` by default.
    pub fn denied_as(self, code: ResponseError) -> Self {
        match self.code {
            ResponseError::TopicAuthorizationFailed => Self { code, ..self },
            _ => self,
        }
    }
}

impl From<Refusal> for KafkaError {
    fn from(refusal: Refusal) -> Self {
        Self {
            code: response_error(refusal.code()),
            message: refusal.message().to_owned().into(),
        }
    }
}

macro_rules! from_broker_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for KafkaError {
            fn from(error: $error) -> Self {
                Refusal::from(error).into()
            }
        }
    )*};
}

from_broker_errors!(
    AccessError,
    AccessDenied,
    FetchError,
    GroupError,
    PublishError,
    TopicError
);

/// Returns the error code for a partition that cannot be read. It avoids `LEADER_NOT_AVAILABLE`, which Java's consumer
/// treats as fatal in a fetch response.
pub fn read_error(error: &FetchError) -> ResponseError {
    match response_error(error.code()) {
        ResponseError::LeaderNotAvailable => ResponseError::NotLeaderOrFollower,
        code => code,
    }
}

/// Maps an error code to Kafka's. Codes are chosen by how clients react to them: clients must retry errors that may be
/// temporary, and report all others.
const fn response_error(code: ErrorCode) -> ResponseError {
    use ErrorCode::*;
    use ResponseError as Kafka;
    match code {
        NotAuthenticated | NotAuthorized => Kafka::TopicAuthorizationFailed,
        TooManyLogins => Kafka::SaslAuthenticationFailed,
        UnknownTopic | UnknownPartition | TopicChanged | TopicReplaced => {
            Kafka::UnknownTopicOrPartition
        }
        InvalidTopicName | ReservedName => Kafka::InvalidTopicException,
        TopicExists => Kafka::TopicAlreadyExists,
        InvalidPartitions => Kafka::InvalidPartitions,
        InvalidReplicationFactor | NoPlace => Kafka::InvalidReplicationFactor,
        InvalidSetting | ModeNotAvailable => Kafka::InvalidConfig,
        TooManyPartitions | TooManyTopics | LimitReached | LastUser => Kafka::PolicyViolation,
        ClusterUnavailable | NotRegistered => Kafka::LeaderNotAvailable,
        LeaderUnavailable | ShuttingDown => Kafka::NotLeaderOrFollower,
        Busy | OutcomeUnknown | PartlyPublished | TooManyConnections => Kafka::RequestTimedOut,
        DiskFull | TopicFull | StoreStopped | ReadFailed | Damaged => Kafka::KafkaStorageError,
        MessageTooLarge | BodyTooLarge => Kafka::MessageTooLarge,
        InvalidBatch | Undecodable | EmptyPublish | IdReused => Kafka::InvalidRecord,
        OutOfOrderSequence => Kafka::OutOfOrderSequenceNumber,
        ProducerFenced => Kafka::InvalidProducerEpoch,
        OffsetOutOfRange => Kafka::OffsetOutOfRange,
        CoordinatorUnavailable | CommitFailed => Kafka::CoordinatorNotAvailable,
        InvalidGroupName => Kafka::InvalidGroupId,
        InvalidSessionTimeout => Kafka::InvalidSessionTimeout,
        UnknownGroup => Kafka::GroupIdNotFound,
        GroupNotEmpty => Kafka::NonEmptyGroup,
        WrongGroupKind => Kafka::InconsistentGroupProtocol,
        NotAMember => Kafka::UnknownMemberId,
        Rebalanced | CommitConflict => Kafka::RebalanceInProgress,
        UnknownUser | UnknownIssuer | UnknownToken | UnknownRule | UnknownNode | UnknownMessage
        | NotFound => Kafka::ResourceNotFound,
        UserExists | TokenExists => Kafka::DuplicateResource,
        InternalError => Kafka::UnknownServerError,
        InvalidRequest
        | BodyIncomplete
        | BodyTimeout
        | ConditionFailed
        | CrossOrigin
        | ForbiddenHost
        | ForeignCursor
        | InvalidCursor
        | InvalidFrom
        | InvalidHost
        | InvalidJson
        | InvalidLease
        | LeaseLost
        | WrongTopic
        | InvalidNodeId
        | InvalidPath
        | InvalidQuery
        | JsonTooDeep
        | MethodNotAllowed
        | NodeInUse
        | TlsRequired
        | UnsupportedMediaType
        | UnsupportedTransferCoding
        | WebsocketRequired => Kafka::InvalidRequest,
    }
}

/// Returns the error code and message of a response row.
pub fn status<T>(result: &Result<T, KafkaError>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(_) => (0, None),
        Err(error) => (error.code.code(), Some(error.message.clone())),
    }
}

pub fn invalid_request(why: impl ToString) -> KafkaError {
    KafkaError::new(ResponseError::InvalidRequest, why)
}
