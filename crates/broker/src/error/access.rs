//! What goes wrong with logins, users and rules.

use catalog::Refusal;
use thiserror::Error;

use super::{Fault, again, not_registered};
use crate::seams::ProposeError;

/// Why a login, or a change of a user or a rule, has failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AccessError {
    /// See [`Denied::Login`](super::Denied::Login).
    #[error("{0}")]
    NoLogin(String),
    /// See [`Denied::Right`](super::Denied::Right).
    #[error("{0}")]
    Denied(String),
    /// The login was not checked, because earlier ones of this client have failed.
    #[error(
        "too many logins of this client have failed (the limit is fixed); wait a moment, and try again"
    )]
    TooManyLogins,
    /// A name, a password or a rule that cannot be used.
    #[error(transparent)]
    Invalid(#[from] login::Invalid),
    /// No such user.
    #[error("there is no user '{0}'; list them with `hark user list`")]
    UnknownUser(String),
    /// One of that name is there.
    #[error("user '{0}' exists already")]
    UserExists(String),
    /// The cluster would be open without it.
    #[error("{}; to confirm that, add --last (last=true)", Refusal::LastUser)]
    LastUser,
    /// The user has no such token.
    #[error("the user has no token '{0}'; list them with `hark token list`")]
    UnknownToken(String),
    /// It has one of that name.
    #[error("the user has a token '{0}' already; revoke it, or choose another name")]
    TokenExists(String),
    /// No such rule.
    #[error("there is no such rule; list them with `hark acl list`")]
    UnknownRule,
    /// There are as many users, tokens or rules as there can be.
    #[error("{0} (the limit is fixed)")]
    Limit(String),
    /// The cluster did not answer. The change may have been made nonetheless.
    #[error("{}", again(.0))]
    Unavailable(String),
    /// The cluster has not registered this start of the node yet. Nothing was changed.
    #[error("{}", not_registered(.0))]
    NotRegistered(String),
}
codes!(AccessError {
    Self::NoLogin(_) => NotAuthenticated, Login;
    Self::Denied(_) => NotAuthorized, Denied;
    Self::TooManyLogins => TooManyLogins, TooOften;
    Self::Invalid(_) => InvalidRequest, Caller;
    Self::UnknownUser(_) => UnknownUser, Missing;
    Self::UserExists(_) => UserExists, Conflict;
    Self::LastUser => LastUser, Conflict;
    Self::UnknownToken(_) => UnknownToken, Missing;
    Self::TokenExists(_) => TokenExists, Conflict;
    Self::UnknownRule => UnknownRule, Missing;
    Self::Limit(_) => LimitReached, Busy;
    Self::Unavailable(_) => ClusterUnavailable, Busy;
    Self::NotRegistered(_) => NotRegistered, Busy;
});

impl From<ProposeError> for AccessError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(Refusal::LastUser) => Self::LastUser,
            ProposeError::Refused(Refusal::Limit(why)) => Self::Limit(why),
            ProposeError::Refused(Refusal::Invalid(why)) => login::Invalid(why).into(),
            error => Self::Unavailable(error.to_string()),
        }
    }
}
