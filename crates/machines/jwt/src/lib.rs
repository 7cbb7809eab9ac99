//! Verifies JSON Web Tokens (RFC 7519) as RFC 8725 recommends. Time is a parameter, and there is no I/O.
//!
//! [`Jwt::parse`] finds the issuer that a token claims, and [`Jwt::verify`] checks it against that issuer's settings and
//! keys. [`parse_keys`] reads those keys, and [`keys_url`] finds them by OpenID Connect Discovery.

mod claims;
mod discovery;
mod error;
mod keys;
mod provider;
mod settings;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use catalog::{Issuer, IssuerKey};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation};
use model::Timestamp;
use model::limits::JWT_BYTES_MAX;
use serde::de::IgnoredAny;
use serde_json::Value;

use self::claims::Claims;
pub use self::discovery::{discovery_url, keys_url};
pub use self::error::JwtError;
pub use self::keys::{KEYS_BYTES_MAX, key_type, parse_keys};
pub use self::settings::check_settings;

type Object = serde_json::Map<String, Value>;

/// A token that is not verified yet.
pub struct Jwt<'a> {
    text: &'a str,
    algorithm: Algorithm,
    key_id: Option<String>,
    claims: Claims,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedJwt {
    /// The user and its roles, in the format that [`login::Subject::parse`] accepts.
    pub subject: String,
    pub expires: Timestamp,
    /// The key that verified the signature.
    pub key: Arc<IssuerKey>,
}

impl<'a> Jwt<'a> {
    pub fn parse(text: &'a str) -> Result<Self, JwtError> {
        if text.len() > JWT_BYTES_MAX {
            return Err(JwtError::TooLong);
        }
        let mut parts = text.split('.');
        let [Some(header), Some(claims), Some(_), None] = [(); 4].map(|()| parts.next()) else {
            return Err(JwtError::Malformed);
        };
        let header = object(header)?;
        let claims = object(claims)?;
        let algorithm = text_of(&header, "alg").and_then(|it| it.parse::<Algorithm>().ok());
        let algorithm = algorithm.filter(|it| it.family() != AlgorithmFamily::Hmac);
        Ok(Self {
            text,
            algorithm: algorithm.ok_or(JwtError::UnsupportedAlgorithm)?,
            key_id: text_of(&header, "kid").map(str::to_owned),
            claims: Claims(claims),
        })
    }

    /// Returns the claim `iss`.
    pub fn issuer(&self) -> Option<&str> {
        text_of(&self.claims.0, "iss")
    }

    /// Checks the token against an issuer's settings, and these keys. Keys and URLs in the token's header are ignored.
    pub fn verify(
        &self,
        issuer: &Issuer,
        keys: &[Arc<IssuerKey>],
        now: Timestamp,
    ) -> Result<VerifiedJwt, JwtError> {
        // Check the times first. An expired token often names a retired key, and that must not cause a fetch of the
        // issuer's keys.
        let expires = self.claims.check_times(now)?;
        let is_named = |key: &&Arc<IssuerKey>| match (&key.id, &self.key_id) {
            (Some(id), Some(named)) => id == named,
            _ => true,
        };
        let mut failure = JwtError::UnknownKey;
        for key in keys.iter().filter(is_named) {
            match self.verify_with(issuer, key) {
                Ok(()) => {
                    return Ok(VerifiedJwt {
                        subject: self.claims.subject(issuer)?,
                        expires,
                        key: Arc::clone(key),
                    });
                }
                Err(JwtError::WrongAlgorithm) if failure == JwtError::WrongSignature => {}
                Err(why @ (JwtError::WrongAlgorithm | JwtError::WrongSignature)) => failure = why,
                Err(why) => return Err(why),
            }
        }
        Err(failure)
    }

    fn verify_with(&self, issuer: &Issuer, key: &IssuerKey) -> Result<(), JwtError> {
        if !provider::is_for(key, self.algorithm) {
            return Err(JwtError::WrongAlgorithm);
        }
        let mut validation = Validation::new(self.algorithm);
        // `jsonwebtoken` would check the expiry against the system clock, not against the cluster's clock.
        validation.validate_exp = false;
        validation.set_required_spec_claims(&["iss", "aud"]);
        validation.set_issuer(&[&issuer.settings.identifier]);
        validation.set_audience(&issuer.settings.audiences);
        provider::install();
        let key = provider::decoding_key(&key.material);
        let decoded = jsonwebtoken::decode::<IgnoredAny>(self.text, &key, &validation);
        decoded.map(drop).map_err(|error| match error.kind() {
            ErrorKind::InvalidSignature => JwtError::WrongSignature,
            ErrorKind::InvalidAudience => JwtError::WrongAudience,
            ErrorKind::InvalidIssuer => JwtError::UnknownIssuer,
            ErrorKind::MissingRequiredClaim(claim) if claim == "aud" => JwtError::WrongAudience,
            _ => JwtError::Malformed,
        })
    }
}

/// Omits the text, which is a secret.
impl fmt::Debug for Jwt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Jwt").field(&self.issuer()).finish()
    }
}

fn object(part: &str) -> Result<Object, JwtError> {
    let json = URL_SAFE_NO_PAD.decode(part).ok();
    json.and_then(|it| serde_json::from_slice(&it).ok())
        .ok_or(JwtError::Malformed)
}

fn text_of<'a>(object: &'a Object, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}
