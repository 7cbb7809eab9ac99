//! The identity of a client. Only a successful login creates a principal with rights.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{AccessDenied, LoginError, PermissionError};
use catalog::{Catalog, User};
use login::{Account, Hash, PasswordKeys, Subject};
use model::Timestamp;

use super::jwt_login::JwtSession;

/// The authenticated identity of a client. The default is anonymous.
#[derive(Debug, Clone, Default)]
pub struct Principal(pub(super) Identity);

#[derive(Debug, Clone, Default)]
pub(super) enum Identity {
    #[default]
    Anonymous,
    Owner,
    User(Arc<Session>),
    Jwt(Arc<JwtSession>),
}

/// A user's login. It stays valid as long as the credential that was used for it.
pub(super) struct Session {
    /// The user's catalog entry at the time of the login.
    pub(super) user: Arc<User>,
    pub(super) is_admin: bool,
    pub(super) method: LoginMethod,
    pub(super) expires: Option<Timestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LoginMethod {
    /// The fingerprint of the credential that the password matched.
    Password(Hash),
    Token(Hash),
    Certificate,
}

impl Principal {
    pub const OWNER: Self = Self(Identity::Owner);

    /// Returns the user name, or `None` for anonymous clients and the owner. To evaluate access rules, use
    /// [`subject`](Self::subject), which also has the roles of a JWT.
    pub fn user(&self) -> Option<&str> {
        self.subject().user()
    }

    pub fn subject(&self) -> Subject<'_> {
        match &self.0 {
            Identity::Jwt(session) => session.subject(),
            _ => self.session().map(|it| it.user.name.as_str()).into(),
        }
    }

    pub const fn is_owner(&self) -> bool {
        matches!(self.0, Identity::Owner)
    }

    /// Allows users to set their own password only if they logged in with a password. Otherwise a token or certificate
    /// could be turned into a permanent credential.
    pub fn check_own_password(&self) -> Result<(), AccessDenied> {
        match self.session().map(|session| session.method) {
            Some(LoginMethod::Token(_)) => Err(PermissionError::PasswordByToken.into()),
            Some(LoginMethod::Certificate) => Err(PermissionError::PasswordByCertificate.into()),
            Some(LoginMethod::Password(_)) | None => Ok(()),
        }
    }

    /// Checks that this login may create a token with this expiry for its own user.
    pub fn check_own_token(&self, expires: Option<Timestamp>) -> Result<(), AccessDenied> {
        let why = match self.session().map(|it| (it.method, it.expires)) {
            Some((LoginMethod::Token(_), _)) => PermissionError::TokenByToken,
            Some((_, Some(end))) if expires.is_none_or(|expires| expires > end) => {
                PermissionError::TokenOutlivesCertificate
            }
            _ => return Ok(()),
        };
        Err(AccessDenied::Right(why))
    }

    /// Returns the time until the login expires, or `None` if it never does.
    pub fn time_left(&self, now: Timestamp) -> Option<Duration> {
        let expires = match &self.0 {
            Identity::Jwt(session) => session.expires,
            _ => self.session()?.expires?,
        };
        let left = expires.as_millis() - now.as_millis();
        Some(Duration::from_millis(left.max(1).unsigned_abs()))
    }

    fn session(&self) -> Option<&Session> {
        match &self.0 {
            Identity::User(session) => Some(session),
            Identity::Anonymous | Identity::Owner | Identity::Jwt(_) => None,
        }
    }
}

impl Session {
    /// Returns whether the user is currently an administrator. Fails if the login is no longer valid.
    pub(super) fn is_admin(&self, catalog: &Catalog, now: Timestamp) -> Result<bool, LoginError> {
        if self.expires.is_some_and(|end| end <= now) {
            return Err(match self.method {
                LoginMethod::Certificate => LoginError::CertificateExpired,
                _ => LoginError::TokenExpired,
            });
        }

        let user = catalog
            .user(&self.user.name)
            .ok_or(LoginError::UserDeleted)?;
        if Arc::ptr_eq(user, &self.user) {
            return Ok(self.is_admin);
        }
        if user.is_withheld() {
            return Err(LoginError::OtherUsers);
        }

        let account = account_of(user);
        let mut credentials = account.password.iter().flat_map(PasswordKeys::credentials);
        match self.method {
            LoginMethod::Password(used) if !credentials.any(|it| it.fingerprint() == used) => {
                Err(LoginError::PasswordChanged)
            }
            LoginMethod::Token(hash) if account.token(&hash).is_none() => {
                Err(LoginError::TokenRevoked)
            }
            _ => Ok(account.is_admin),
        }
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Session").field(&self.user.name).finish()
    }
}

/// Decodes a user's account. An unreadable one yields an account without password, tokens or admin rights.
pub(super) fn account_of(user: &User) -> Account {
    Account::decode(&user.credential).unwrap_or_default()
}
