//! Users, tokens and rules.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::lists::{Acls, Nodes, Tokens, Users, list};

/// The header, once for each warning, in the answer to `POST /admin/acls`. Released clients refuse new fields in its body.
pub const WARNING_HEADER: &str = "hark-warning";

/// A password or a token in JSON. It is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretText(pub String);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// `GET /whoami`: what every client that is let in may know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WhoamiAnswer {
    /// Its user; null for an anonymous client, and for one with the token of the data directory.
    pub user: Option<String>,
    /// Whether it may do everything.
    pub admin: bool,
    /// `off`, `optional` or `required`.
    pub login: String,
    /// Identity of the cluster, 32 hexadecimal digits.
    pub cluster: Option<String>,
    /// What time it is, by the clocks of most nodes.
    pub time: i64,
    /// Where clients reach the nodes, as `host:port`.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub servers: Vec<String>,
}

/// `POST /admin/users`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateUserRequest {
    /// Its name.
    pub name: String,
    /// Without one it logs in with tokens or certificates only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretText>,
    /// Whether it may do everything.
    #[serde(default)]
    pub admin: bool,
}

/// `PATCH /admin/users/{user}`: what is left out stays.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeUserRequest {
    /// The new password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretText>,
    /// Whether it may do everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<bool>,
}

/// `GET /admin/users`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsersAnswer {
    /// By name.
    #[serde(deserialize_with = "list::<Users, _, _>")]
    pub users: Vec<UserAnswer>,
}

/// One user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserAnswer {
    /// Its name.
    pub name: String,
    /// Whether it may do everything.
    pub admin: bool,
    /// Whether it can log in with a password.
    pub has_password: bool,
    /// Oldest first.
    #[serde(deserialize_with = "list::<Tokens, _, _>")]
    pub tokens: Vec<TokenAnswer>,
}

/// `POST /admin/users/{user}/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateTokenRequest {
    /// Unique among the user's tokens.
    pub name: String,
    /// How long it is valid; `null` without end. The field may not be left out.
    #[serde(deserialize_with = "Option::deserialize")]
    pub expires_in_ms: Option<u64>,
}

/// One token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenAnswer {
    /// Its name.
    pub name: String,
    /// When it was created.
    pub created: i64,
    /// From when on it is refused; null if never.
    pub expires: Option<i64>,
    /// The token itself, only in the answer that creates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<SecretText>,
}

/// `GET /admin/acls`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclsAnswer {
    /// By principal.
    #[serde(deserialize_with = "list::<Acls, _, _>")]
    pub acls: Vec<Acl>,
}

/// A rule: the body of `POST /admin/acls`, and the query of `DELETE /admin/acls`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acl {
    /// A user's name, `*` for all users, or `anonymous` for clients without a login.
    pub principal: String,
    /// Allow, unless set.
    #[serde(default)]
    pub effect: EffectName,
    /// Such as `read`.
    pub operation: String,
    /// `topic`, `group`, `cluster` or `transactional-id`.
    pub resource: String,
    /// Its name, or a prefix and `*`; left out for the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// What a rule does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EffectName {
    /// It allows.
    #[default]
    Allow,
    /// It forbids, whatever other rules allow.
    Deny,
}

impl EffectName {
    /// As in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }
}
