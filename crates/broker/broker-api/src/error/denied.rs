//! Failures of authentication and authorization.

use std::fmt;

use login::{Denial, Operation, Resource, operation_name};
use model::TopicName;
use thiserror::Error;

/// The maximum number of queues that the `hark-failed-*` headers of one publish may name. Checking each queue may cost
/// a call to its coordinator.
pub const COPY_SOURCES_MAX: usize = 256;

/// A request that the client may not make. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AccessDenied {
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error(transparent)]
    Right(#[from] PermissionError),
}

/// A login that is missing, invalid or has ended.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LoginError {
    #[error("log in first, with a name and a password, a token or a certificate")]
    Required,
    #[error("log in first: anonymous clients lack {0}")]
    Anonymous(Box<RequiredRight>),
    #[error("the name or the password is wrong")]
    WrongPassword,
    #[error("the token is unknown, or was revoked")]
    UnknownToken,
    #[error(
        "the certificate names no user: issue it with exactly one common name (CN) in its subject, or with a directory path such as CN=ann,CN=Users,DC=example; alternative names are not used"
    )]
    CertificateWithoutUser,
    #[error("the certificate is for '{user}', and there is no such user")]
    UnknownCertificateUser { user: Box<str> },
    #[error(
        "the cluster has no users, so a SCRAM login cannot succeed; connect without SASL, or run `hark user add NAME --admin`"
    )]
    ScramWithoutUsers,
    /// The explanation from [`login::LoginProof::Malformed`].
    #[error("{0}")]
    Malformed(&'static str),
    #[error("{0}")]
    InvalidJwt(&'static str),
    #[error(
        "the login has ended: the token's issuer was changed or deleted, or has withdrawn its key"
    )]
    IssuerChanged,
    #[error("this edge node is confined to other users; log in at a hub")]
    OtherUsers,
    #[error("the login has ended: the certificate has expired")]
    CertificateExpired,
    #[error("the login has ended: the token has expired")]
    TokenExpired,
    #[error("the login has ended: the token was revoked")]
    TokenRevoked,
    #[error("the login has ended: the user was deleted")]
    UserDeleted,
    #[error("the login has ended: the password was changed")]
    PasswordChanged,
    /// A reason that another node sent as text.
    #[error("{0}")]
    Reported(Box<str>),
}

/// An operation that the client's user or login method does not permit.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PermissionError {
    #[error("user '{}' lacks {}", .0.user, .0.right)]
    Missing(Box<MissingRight>),
    /// An indirect denial: the right is denied although the rules for the resource itself allow it.
    #[error("the client lacks {}: {}", .0.right, .0.why)]
    Derived(Box<DerivedDenial>),
    #[error("topic '{0}' does not exist, and a rule denies this client the right 'create'")]
    AutoCreate(Box<TopicName>),
    /// The client may not read the cursor's topic. The error omits the topic's name, which the client may not be
    /// allowed to see.
    #[error("the client lacks the right 'read' on the topic of this cursor")]
    CursorTopic,
    #[error("this request needs the right to read the queue's topic")]
    QueueTopic,
    #[error(
        "the queue has no topic yet, so setting its failed_topic needs the right 'read' on every topic; name the topic when you create the queue"
    )]
    QueueWithoutTopic,
    #[error(
        "a redrive could deliver a record with these hark-failed-* headers as a message of topic '{0}', so it needs the right 'write' on that topic too"
    )]
    FailedCopy(Box<TopicName>),
    #[error(
        "a redrive could deliver a record with these hark-failed-* headers as a message of topic '{0}', which stamps its records; publish to that topic instead"
    )]
    StampedCopy(Box<TopicName>),
    #[error(
        "the hark-failed-* headers of one request may name at most {COPY_SOURCES_MAX} queues; send fewer records at once"
    )]
    TooManyFailedCopies,
    #[error(
        "only an administrator may write the header hark-user to a .retained topic, or let a queue copy messages there"
    )]
    UserHeader,
    #[error(
        "a token cannot set the password of its own user; log in with the password, or ask another administrator"
    )]
    PasswordByToken,
    #[error(
        "a certificate cannot set the password of its own user; log in with the password, or ask another administrator"
    )]
    PasswordByCertificate,
    #[error(
        "a token cannot create tokens for its own user; log in with the password, or ask another administrator"
    )]
    TokenByToken,
    #[error(
        "a token cannot outlive the certificate that creates it; choose a shorter --expires (expires_in_ms)"
    )]
    TokenOutlivesCertificate,
    #[error(transparent)]
    Edge(catalog::EdgeRefusal),
    /// A reason that another node sent as text.
    #[error("{0}")]
    Reported(Box<str>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingRight {
    pub user: String,
    pub right: RequiredRight,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DerivedDenial {
    pub right: RequiredRight,
    pub why: Denial,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequiredRight {
    pub operation: Operation,
    pub resource: OwnedResource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnedResource {
    Cluster,
    Topic(TopicName),
    Group(String),
    TransactionalId(String),
}

impl AccessDenied {
    /// Returns the error for a client that lacks a right. An anonymous client is asked to log in.
    pub fn lacking(user: Option<&str>, operation: Operation, resource: Resource<'_>) -> Self {
        Self::because(Denial::Direct, user, operation, resource)
    }

    /// Like [`Self::lacking`], with the reason.
    pub fn because(
        why: Denial,
        user: Option<&str>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Self {
        let resource = match resource {
            Resource::Cluster => OwnedResource::Cluster,
            Resource::Topic(name) => OwnedResource::Topic(name.clone()),
            Resource::Group(name) => OwnedResource::Group(name.to_owned()),
            Resource::TransactionalId(id) => OwnedResource::TransactionalId(id.to_owned()),
        };
        let right = RequiredRight {
            operation,
            resource,
        };
        match user.map(str::to_owned) {
            _ if why != Denial::Direct => {
                PermissionError::Derived(Box::new(DerivedDenial { right, why })).into()
            }
            Some(user) => PermissionError::Missing(Box::new(MissingRight { user, right })).into(),
            None => LoginError::Anonymous(Box::new(right)).into(),
        }
    }
}

impl fmt::Display for RequiredRight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource = match &self.resource {
            OwnedResource::Cluster => Resource::Cluster,
            OwnedResource::Topic(name) => Resource::Topic(name),
            OwnedResource::Group(name) => Resource::Group(name),
            OwnedResource::TransactionalId(id) => Resource::TransactionalId(id),
        };
        let operation = operation_name(self.operation);
        write!(f, "the right '{operation}' on {resource}")
    }
}
