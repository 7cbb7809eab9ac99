//! Signs tokens for tests.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use catalog::{IssuerSettings, KeySource};
use model::Timestamp;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

pub const IDENTIFIER: &str = "https://login.example";

/// An Ed25519 key, whose id is its number.
#[derive(Debug, Clone, Copy)]
pub struct TestKey(pub u8);

/// Returns the settings of the issuer whose tokens [`TestKey::token`] signs.
pub fn settings(key_source: KeySource) -> IssuerSettings {
    IssuerSettings {
        identifier: IDENTIFIER.to_owned(),
        audiences: vec!["hark".to_owned()],
        user_claim: "sub".to_owned(),
        roles_claim: "roles".to_owned(),
        key_source,
    }
}

pub fn key_set(keys: &[TestKey]) -> String {
    let jwk = |key: &TestKey| {
        let x = URL_SAFE_NO_PAD.encode(key.pair().public_key());
        json!({"kty": "OKP", "crv": "Ed25519", "kid": key.0.to_string(), "x": x})
    };
    json!({"keys": Vec::from_iter(keys.iter().map(jwk))}).to_string()
}

impl TestKey {
    pub fn token(self, user: &str, roles: &[&str], expires: Timestamp) -> String {
        let header = json!({"alg": "EdDSA", "kid": self.0.to_string()});
        let exp = expires.as_millis() / 1000;
        let claims =
            json!({"iss": IDENTIFIER, "aud": "hark", "sub": user, "roles": roles, "exp": exp});
        self.sign(&header.to_string(), &claims.to_string())
    }

    pub fn sign(self, header: &str, claims: &str) -> String {
        let message = [header, claims].map(|it| URL_SAFE_NO_PAD.encode(it));
        let message = message.join(".");
        let signature = self.pair().sign(message.as_bytes());
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    fn pair(self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[self.0; 32]).unwrap()
    }
}
