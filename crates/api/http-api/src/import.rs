//! Requests and responses for importing access rules, and users whose passwords are already hashed.

use serde::{Deserialize, Serialize};

use crate::lists::{ImportedAcls, ImportedUsers, Users, list};
use crate::{Acl, SecretText};

/// The maximum number of users in one request, and of rules.
pub const IMPORT_ENTRIES_MAX: usize = 1000;

/// The body of `POST /admin/import`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ImportRequest {
    /// Up to 1,000 users.
    #[serde(default, deserialize_with = "list::<ImportedUsers, _, _>")]
    pub users: Vec<ImportedUser>,
    /// Up to 1,000 rules. They are added in this order, and before the users.
    #[serde(default, deserialize_with = "list::<ImportedAcls, _, _>")]
    pub acls: Vec<Acl>,
    /// True to change nothing, and only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

/// A user to add, or whose imported password to replace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ImportedUser {
    pub name: String,
    /// A hash from `mosquitto_passwd`, which begins with `$6$` or `$7$`. Without one, an existing user stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_hash: Option<SecretText>,
}

/// The response to `POST /admin/import`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "ImportResult"))]
pub struct ImportAnswer {
    pub users_added: usize,
    pub passwords_changed: usize,
    /// The users that keep another password: administrators, and those whose password was not imported.
    #[serde(deserialize_with = "list::<Users, _, _>")]
    pub passwords_kept: Vec<String>,
    pub acls_added: usize,
    /// The number of users for which the cluster had room before the request.
    pub users_free: usize,
    /// The number of rules for MQTT names for which the cluster had room before the request.
    pub mqtt_acls_free: usize,
}
