//! Errors of logins, and of changes to users, tokens and rules.

use catalog::Refusal;
use thiserror::Error;

use super::{LimitExceeded, LoginError, Outage, PermissionError, RegistrationBlocker};
use crate::environment::ProposeError;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AccessError {
    #[error("{0}")]
    NoLogin(LoginError),
    #[error("{0}")]
    Denied(PermissionError),
    #[error(
        "too many logins of this client have failed (the limit is fixed); wait a moment, and try again"
    )]
    TooManyLogins,
    #[error(transparent)]
    Invalid(#[from] login::ValidationError),
    #[error("there is no user '{name}'; list them with `hark user list`")]
    UnknownUser { name: String },
    #[error("the user has no credential for {}", .0.name())]
    UnknownCredential(login::ScramMechanism),
    #[error("user '{name}' exists already")]
    UserExists { name: String },
    #[error("{}; to confirm that, add --last (last=true)", Refusal::LastUser)]
    LastUser,
    #[error("the user has no token '{name}'; list them with `hark token list`")]
    UnknownToken { name: String },
    #[error("the user has a token '{name}' already; revoke it, or choose another name")]
    TokenExists { name: String },
    #[error("there is no issuer '{name}'; list them with `hark issuer list`")]
    UnknownIssuer { name: String },
    #[error("there is no such rule; list them with `hark acl list`")]
    UnknownRule,
    #[error("{0} (the limit is fixed)")]
    Limit(LimitExceeded),
    /// The user may not have another connection.
    #[error(transparent)]
    Connections(quota::Shortage),
    /// The change may still have been applied.
    #[error("{}", .0.with_advice())]
    Unavailable(Outage),
    #[error("{}", .0.with_advice())]
    NotRegistered(RegistrationBlocker),
}
codes!(AccessError {
    Self::NoLogin(_) => NotAuthenticated;
    Self::Denied(_) => NotAuthorized;
    Self::TooManyLogins => TooManyLogins;
    Self::Invalid(_) => InvalidRequest;
    Self::UnknownUser { .. } => UnknownUser;
    Self::UnknownCredential(_) => UnknownUser;
    Self::UserExists { .. } => UserExists;
    Self::LastUser => LastUser;
    Self::UnknownToken { .. } => UnknownToken;
    Self::TokenExists { .. } => TokenExists;
    Self::UnknownIssuer { .. } => UnknownIssuer;
    Self::UnknownRule => UnknownRule;
    Self::Limit(_) => LimitReached;
    Self::Connections(_) => TooManyConnections;
    Self::Unavailable(_) => ClusterUnavailable;
    Self::NotRegistered(_) => NotRegistered;
});

impl From<ProposeError> for AccessError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(Refusal::LastUser) => Self::LastUser,
            ProposeError::Refused(Refusal::Limit(why)) => {
                Self::Limit(LimitExceeded::Reported(why.to_string().into()))
            }
            ProposeError::Refused(Refusal::Invalid(why)) => login::ValidationError(why).into(),
            error => Self::Unavailable(error.into()),
        }
    }
}
