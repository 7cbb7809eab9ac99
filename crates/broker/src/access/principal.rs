//! The identity of a client. Only a login makes one that has rights.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, User};
use login::{Account, Hash};
use model::Timestamp;

use crate::error::{Denied, LoginError, PermissionError};

/// Who a client has proved to be. The default is one that has not logged in.
#[derive(Debug, Clone, Default)]
pub struct Principal(pub(super) Who);

#[derive(Debug, Clone, Default)]
pub(super) enum Who {
    #[default]
    Anonymous,
    /// The process itself, or a client that has the token in its data directory.
    Owner,
    User(Arc<Session>),
}

/// A login. It holds for as long as the user has what it has logged in with.
pub(super) struct Session {
    /// As it was at the login.
    pub(super) user: Arc<User>,
    pub(super) is_admin: bool,
    pub(super) means: Means,
    pub(super) expires: Option<Timestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Means {
    /// Known by its salt.
    Password([u8; 16]),
    Token(Hash),
    Certificate,
}

impl Principal {
    pub(crate) const OWNER: Self = Self(Who::Owner);

    /// The name of its user, if it is one.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.session().map(|session| session.user.name.as_str())
    }

    pub(crate) const fn is_owner(&self) -> bool {
        matches!(self.0, Who::Owner)
    }

    /// Checks that this login may set its own user's password. A password never expires, and an administrator may have
    /// left it out on purpose, so only a password can replace one.
    pub(crate) fn check_own_password(&self) -> Result<(), Denied> {
        match self.session().map(|session| session.means) {
            Some(Means::Token(_)) => Err(PermissionError::PasswordByToken.into()),
            Some(Means::Certificate) => Err(PermissionError::PasswordByCertificate.into()),
            Some(Means::Password(_)) | None => Ok(()),
        }
    }

    /// Checks that this login may create a token for its own user that expires at this time.
    pub(crate) fn check_own_token(&self, expires: Option<Timestamp>) -> Result<(), Denied> {
        let why = match self.session().map(|it| (it.means, it.expires)) {
            Some((Means::Token(_), _)) => PermissionError::TokenByToken,
            Some((_, Some(end))) if expires.is_none_or(|expires| expires > end) => {
                PermissionError::TokenOutlivesCertificate
            }
            _ => return Ok(()),
        };
        Err(Denied::Right(why))
    }

    /// Until its login expires, if it does.
    pub(super) fn time_left(&self, now: Timestamp) -> Option<Duration> {
        let left = self.session()?.expires?.as_millis() - now.as_millis();
        Some(Duration::from_millis(left.max(1).unsigned_abs()))
    }

    fn session(&self) -> Option<&Session> {
        match &self.0 {
            Who::User(session) => Some(session),
            Who::Anonymous | Who::Owner => None,
        }
    }
}

impl Session {
    /// Whether its user is an administrator now; an error if the login has ended.
    pub(super) fn is_admin(&self, catalog: &Catalog, now: Timestamp) -> Result<bool, LoginError> {
        if self.expires.is_some_and(|end| end <= now) {
            return Err(match self.means {
                Means::Certificate => LoginError::CertificateExpired,
                _ => LoginError::TokenExpired,
            });
        }
        let user = catalog.user(&self.user.name);
        let user = user.ok_or(LoginError::UserDeleted)?;
        if Arc::ptr_eq(user, &self.user) {
            return Ok(self.is_admin);
        }
        let account = account_of(user);
        match self.means {
            Means::Password(salt) if account.password.as_ref().map(|it| it.salt) != Some(salt) => {
                Err(LoginError::PasswordChanged)
            }
            Means::Token(hash) if account.token(&hash).is_none() => Err(LoginError::TokenRevoked),
            _ => Ok(account.is_admin),
        }
    }
}

/// Never the credential.
impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Session").field(&self.user.name).finish()
    }
}

/// A credential that cannot be read gives no password, no token and no special right.
pub(super) fn account_of(user: &User) -> Account {
    Account::decode(&user.credential).unwrap_or_default()
}
