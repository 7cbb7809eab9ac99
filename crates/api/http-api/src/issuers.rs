//! The issuers of JSON Web Tokens.

use serde::{Deserialize, Serialize};

use crate::lists::{Audiences, IssuerKeys, Issuers, list};

/// The body of `POST /admin/issuers`. Without `keys` and `keys_url`, the keys are found by OpenID Connect Discovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SetIssuerRequest {
    /// The issuer's name in rules: its users are `NAME:USER`, and its roles `role:NAME:ROLE`.
    pub name: String,
    /// The exact `iss` claim of its tokens, usually a URL.
    pub iss: String,
    /// A token's `aud` claim must contain one of these.
    #[serde(deserialize_with = "list::<Audiences, _, _>")]
    pub audiences: Vec<String>,
    /// The claim that names the user. The default is `sub`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_claim: Option<String>,
    /// The claim that lists the roles, or a path such as `realm_access.roles`. The default is `roles`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roles_claim: Option<String>,
    /// The URL of a JWK Set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_url: Option<String>,
    /// The text of a file with public keys: a JWK Set, a JWK or PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
}

/// The response to `GET /admin/issuers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct IssuersAnswer {
    /// The issuers, sorted by name.
    #[serde(deserialize_with = "list::<Issuers, _, _>")]
    pub issuers: Vec<IssuerAnswer>,
}

/// An issuer whose tokens log clients in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Issuer"))]
pub struct IssuerAnswer {
    pub name: String,
    pub iss: String,
    #[serde(deserialize_with = "list::<Audiences, _, _>")]
    pub audiences: Vec<String>,
    pub user_claim: String,
    pub roles_claim: String,
    /// The URL that leads to the keys. Null if they came from a file.
    pub keys_from: Option<String>,
    /// The keys that the cluster has stored.
    #[serde(deserialize_with = "list::<IssuerKeys, _, _>")]
    pub keys: Vec<IssuerKeyAnswer>,
    /// The reason why this node's last fetch of the keys failed. Null if it succeeded.
    pub fetch_error: Option<String>,
}

/// A public key of an issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "IssuerKey"))]
pub struct IssuerKeyAnswer {
    /// The key's `kid`, if it has one.
    pub id: Option<String>,
    /// `RSA`, `P-256`, `P-384` or `Ed25519`.
    pub kind: String,
}
