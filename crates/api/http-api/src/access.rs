//! Users, tokens and access rules.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::lists::{Acls, Nodes, Roles, Tokens, Users, list, operations};

/// The response header that carries each warning for `POST /admin/acls`. Warnings cannot go in the body, because
/// released clients reject unknown fields there.
pub const WARNING_HEADER: &str = "hark-warning";

/// A password or token. Its `Debug` output is redacted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, extend("format" = "password")))]
pub struct SecretText(pub String);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The response to `GET /whoami`, available to every admitted client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Whoami"))]
pub struct WhoamiAnswer {
    /// The client's user. Null for an anonymous client, and for one that uses the data directory's token.
    pub user: Option<String>,
    /// The text for which `{user}` stands in rules for topics, groups and transactional ids, if it differs from `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_in_names: Option<String>,
    /// The roles in the client's JWT, as rules name them. Omitted if it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Roles, _, _>")]
    pub roles: Vec<String>,
    /// True if the client has all rights.
    pub admin: bool,
    /// The login requirement for clients.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["off", "optional", "required"])))]
    pub login: String,
    /// The cluster id, 32 hexadecimal digits.
    pub cluster: Option<String>,
    /// The current time according to the majority of the nodes' clocks.
    pub time: i64,
    /// The client addresses of the nodes, as `host:port`.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub servers: Vec<String>,
    /// The operations that the client may perform on the cluster, as spelt in rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "operations")]
    pub allowed: Option<Vec<String>>,
    /// True if there is a name under which the client may create a topic.
    #[serde(default)]
    pub can_create_topics: bool,
}

/// The body of `POST /admin/users`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreateUserRequest {
    pub name: String,
    /// The password. Without one, the user can log in only with a token or certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretText>,
    /// True to grant the user all rights.
    #[serde(default)]
    pub admin: bool,
}

/// The body of `PATCH /admin/users/{user}`. Omitted fields stay unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ChangeUserRequest {
    /// The new password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretText>,
    /// True to grant the user all rights, false to withdraw that status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<bool>,
}

/// The response to `GET /admin/users`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UsersAnswer {
    /// The users that the client may see, sorted by name.
    #[serde(deserialize_with = "list::<Users, _, _>")]
    pub users: Vec<UserAnswer>,
}

/// A user account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "User"))]
pub struct UserAnswer {
    pub name: String,
    /// True if the user has all rights.
    pub admin: bool,
    pub has_password: bool,
    /// The user's tokens, oldest first.
    #[serde(deserialize_with = "list::<Tokens, _, _>")]
    pub tokens: Vec<TokenAnswer>,
}

/// The body of `POST /admin/users/{user}/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreateTokenRequest {
    /// A name that is unique among the user's tokens.
    pub name: String,
    /// The token's lifetime, or null for a token that never expires. The field is required.
    #[serde(deserialize_with = "Option::deserialize")]
    pub expires_in_ms: Option<u64>,
}

/// An access token of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Token"))]
pub struct TokenAnswer {
    pub name: String,
    /// The creation time.
    pub created: i64,
    /// The expiry time. Null if the token never expires.
    pub expires: Option<i64>,
    /// The secret. Only the response that creates the token contains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<SecretText>,
}

/// The response to `GET /admin/acls`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AclsAnswer {
    /// The rules that the client may see, sorted by principal.
    #[serde(deserialize_with = "list::<Acls, _, _>")]
    pub acls: Vec<Acl>,
}

/// An access rule: the body of `POST /admin/acls`, and the query of `DELETE /admin/acls`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Acl {
    /// A user name, `*` for all users, or `anonymous` for clients that have not logged in. For JWTs, `ISSUER:USER`,
    /// `ISSUER:*` or `role:ISSUER:ROLE`.
    pub principal: String,
    #[serde(default)]
    pub effect: EffectName,
    /// The operation to allow or deny, such as `read`.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::operations))]
    pub operation: String,
    /// The resource type.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["topic", "group", "cluster", "transactional-id", "mqtt"])))]
    pub resource: String,
    /// The resource name, or a prefix followed by `*`; for `mqtt`, an MQTT filter. Each may contain `{user}`. Omitted
    /// for the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The effect of an access rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = crate::schema::plain_enum))]
pub enum EffectName {
    /// Permits the operation.
    #[default]
    Allow,
    /// Forbids the operation, even if another rule allows it.
    Deny,
}

impl EffectName {
    /// Returns the name used in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }
}
