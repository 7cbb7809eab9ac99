//! Users and logins.

use login::{ScramCredential, ScramMechanism, Secret, Token};
use model::Timestamp;

/// A node's own login settings, which apply in addition to the cluster's users and rules.
#[derive(Debug, Clone, Default)]
pub struct LoginOptions {
    /// If true, every anonymous client is rejected, even before the first user exists, and even if rules grant rights
    /// to `anonymous`.
    pub is_required: bool,
    /// Keeps the node closed to anonymous clients while the first user is being added.
    pub awaits_first_user: bool,
    /// A token with all rights on this node. Obtaining it requires read access to the data directory.
    pub local_token: Option<Token>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginMode {
    /// There are no users, and every client has all rights.
    Off,
    /// The access rules determine the rights of anonymous clients.
    Optional,
    /// Anonymous clients are rejected.
    Required,
}

impl LoginMode {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Optional => "optional",
            Self::Required => "required",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserDescription {
    pub name: String,
    pub is_admin: bool,
    pub has_password: bool,
    /// The SCRAM mechanisms that the user can log in with, and their iteration counts.
    pub scram_iterations: Vec<(ScramMechanism, u32)>,
    /// Oldest first.
    pub tokens: Vec<TokenDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenDescription {
    /// Unique among the user's tokens.
    pub name: String,
    pub created: Timestamp,
    pub expires: Option<Timestamp>,
}

/// A change to a user's keys for one SCRAM mechanism.
#[derive(Debug, Clone)]
pub enum ScramChange {
    /// Sets the user's keys. Creates the user if it does not exist.
    Set(ScramCredential),
    /// Keeps the user, with its tokens and rules.
    Delete(ScramMechanism),
}

/// Changes to a user. Fields that are `None` stay unchanged.
#[derive(Debug, Clone, Default)]
pub struct UserChanges {
    /// A new password ends the sessions that used the old one. Tokens stay valid.
    pub password: Option<Secret>,
    pub is_admin: Option<bool>,
}
