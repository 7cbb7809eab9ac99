//! Users and logins.

use login::{Secret, Token};
use model::Timestamp;

/// Whom a node lets in, besides the users of its cluster.
#[derive(Debug, Clone, Default)]
pub struct LoginOptions {
    /// Refuses every client without a login, also before the first user and despite rules for `anonymous`.
    pub is_required: bool,
    /// The first user is about to be added, so the node is not open until then.
    pub awaits_first_user: bool,
    /// Has all rights on this node. Only those who can read its data directory know it.
    pub local_token: Option<Token>,
}

/// Whether clients have to log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginMode {
    /// There is no user, and every client may do everything.
    Off,
    /// Rules say what a client without a login may do.
    Optional,
    /// A client without a login is refused.
    Required,
}

impl LoginMode {
    /// The word for it in every API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Optional => "optional",
            Self::Required => "required",
        }
    }
}

/// A user as it is, without its secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserDescription {
    /// Its name.
    pub name: String,
    /// Whether it may do everything.
    pub is_admin: bool,
    /// Whether it can log in with a password.
    pub has_password: bool,
    /// Oldest first.
    pub tokens: Vec<TokenDescription>,
}

/// A token, without its text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenDescription {
    /// Unique among those of its user.
    pub name: String,
    /// When it was created.
    pub created: Timestamp,
    /// From when on it is refused.
    pub expires: Option<Timestamp>,
}

/// What is set of a user. What is `None` stays as it is.
#[derive(Debug, Clone, Default)]
pub struct UserChanges {
    /// Its password. Logins with the old one end; tokens stay valid.
    pub password: Option<Secret>,
    /// Whether it may do everything.
    pub is_admin: Option<bool>,
}
