//! Reads public keys: a JWK Set or a single JWK (RFC 7517, RFC 8037), or PEM.

use std::ops::RangeInclusive;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD_INDIFFERENT;
use catalog::{IssuerKey, KeyMaterial};
use der::Decode as _;
use der::asn1::{ObjectIdentifier, UintRef};
use rustls_pki_types::SubjectPublicKeyInfoDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::Value;
use sorted::Order as _;
use x509_cert::spki::SubjectPublicKeyInfoRef;

use crate::{Object, provider, text_of};

/// The maximum size of a file or response with keys. Key sets are large if they include certificates.
pub const KEYS_BYTES_MAX: usize = 256 << 10;
const KEYS_PER_ISSUER_MAX: usize = 32;
const KEY_ID_BYTES_MAX: usize = 256;
const RSA_MODULUS_BYTES: RangeInclusive<usize> = 256..=1024;

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
const P384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.34");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");

const PRIVATE: &str =
    "a key is private; give only the public key, as `openssl pkey -pubout` prints it";
const UNUSABLE: &str = "there is no public key for signatures, as JWK Set or PEM: RSA with 2048 to 8192 bits, P-256, P-384 or \
    Ed25519. Shared secrets are not accepted, because every node could sign with them";

/// Returns the keys that can verify signatures. Skips all others: many sets also have keys for encryption.
pub fn parse_keys(bytes: &[u8]) -> Result<Vec<Arc<IssuerKey>>, &'static str> {
    if bytes.len() > KEYS_BYTES_MAX {
        return Err("the keys have more than 256 KiB");
    }
    let mut keys = match serde_json::from_slice::<Value>(bytes) {
        Ok(json) => of_json(&json)?,
        Err(_) => of_pem(bytes)?,
    };
    keys.retain(is_usable);
    // Sort the keys, because some issuers return them in a varying order, which must not count as a change.
    keys.order_by(|a, b| a.id.cmp(&b.id));
    match keys.len() {
        0 => Err(UNUSABLE),
        1..=KEYS_PER_ISSUER_MAX => Ok(keys.into_iter().map(Arc::new).collect()),
        _ => Err("there are more than 32 keys for signatures"),
    }
}

pub const fn key_type(key: &IssuerKey) -> &'static str {
    match key.material {
        KeyMaterial::Rsa { .. } => "RSA",
        KeyMaterial::P256(_) => "P-256",
        KeyMaterial::P384(_) => "P-384",
        KeyMaterial::Ed25519(_) => "Ed25519",
    }
}

fn of_json(json: &Value) -> Result<Vec<IssuerKey>, &'static str> {
    let keys = match json.get("keys") {
        Some(Value::Array(keys)) => keys.as_slice(),
        _ => std::slice::from_ref(json),
    };
    if keys.iter().any(|key| key.get("d").is_some()) {
        Err(PRIVATE)
    } else {
        Ok(keys
            .iter()
            .filter_map(|it| of_jwk(it.as_object()?))
            .collect())
    }
}

fn of_jwk(jwk: &Object) -> Option<IssuerKey> {
    let operations = jwk.get("key_ops").and_then(Value::as_array);
    let has_other_use = text_of(jwk, "use").is_some_and(|it| it != "sig");
    let forbids_verifying = operations.is_some_and(|all| !all.iter().any(|it| *it == "verify"));
    if has_other_use || forbids_verifying {
        return None;
    }

    let bytes = |name: &str| URL_SAFE_NO_PAD_INDIFFERENT.decode(text_of(jwk, name)?).ok();
    // Some libraries omit the leading zeros of a coordinate.
    let point = |size: usize| {
        let mut point = vec![4];
        for coordinate in [bytes("x")?, bytes("y")?] {
            let digits = without_leading_zeros(&coordinate);
            point.resize(point.len() + size.checked_sub(digits.len())?, 0);
            point.extend(digits);
        }
        Some(point)
    };

    let material = match (text_of(jwk, "kty")?, text_of(jwk, "crv")) {
        ("RSA", _) => rsa(&bytes("n")?, &bytes("e")?),
        ("EC", Some("P-256")) => KeyMaterial::P256(point(32)?),
        ("EC", Some("P-384")) => KeyMaterial::P384(point(48)?),
        ("OKP", Some("Ed25519")) => KeyMaterial::Ed25519(bytes("x")?),
        _ => return None,
    };
    Some(IssuerKey {
        id: text_of(jwk, "kid").map(str::to_owned),
        algorithm: text_of(jwk, "alg").map(str::to_owned),
        material,
    })
}

fn of_pem(bytes: &[u8]) -> Result<Vec<IssuerKey>, &'static str> {
    if String::from_utf8_lossy(bytes).contains("PRIVATE KEY-----") {
        return Err(PRIVATE);
    }
    let blocks = SubjectPublicKeyInfoDer::pem_slice_iter(bytes).map_while(Result::ok);
    let keys = blocks
        .filter_map(|it| of_der(&it))
        .map(|material| IssuerKey {
            id: None,
            algorithm: None,
            material,
        });
    Ok(keys.collect())
}

fn of_der(der: &[u8]) -> Option<KeyMaterial> {
    let info = SubjectPublicKeyInfoRef::from_der(der).ok()?;
    let (algorithm, curve) = info.algorithm.oids().ok()?;
    let key = info.subject_public_key.as_bytes()?;
    if algorithm == RSA {
        let numbers = Vec::<UintRef<'_>>::from_der(key).ok()?;
        let [modulus, exponent] = numbers.as_slice() else {
            return None;
        };
        Some(rsa(modulus.as_bytes(), exponent.as_bytes()))
    } else if algorithm == ED25519 {
        Some(KeyMaterial::Ed25519(key.to_vec()))
    } else if curve == Some(P256) {
        Some(KeyMaterial::P256(key.to_vec()))
    } else {
        (curve == Some(P384)).then(|| KeyMaterial::P384(key.to_vec()))
    }
}

fn rsa(modulus: &[u8], exponent: &[u8]) -> KeyMaterial {
    KeyMaterial::Rsa {
        modulus: without_leading_zeros(modulus),
        exponent: without_leading_zeros(exponent),
    }
}

fn without_leading_zeros(number: &[u8]) -> Vec<u8> {
    number.iter().copied().skip_while(|it| *it == 0).collect()
}

fn is_usable(key: &IssuerKey) -> bool {
    let has_size = match &key.material {
        KeyMaterial::Rsa { modulus, exponent } => {
            RSA_MODULUS_BYTES.contains(&modulus.len()) && (1..=5).contains(&exponent.len())
        }
        KeyMaterial::P256(point) => point.len() == 65,
        KeyMaterial::P384(point) => point.len() == 97,
        KeyMaterial::Ed25519(point) => point.len() == 32,
    };
    let is_printable = |id: &str| id.len() <= KEY_ID_BYTES_MAX && !id.contains(char::is_control);
    let fits = |name: &str| name.parse().is_ok_and(|it| provider::is_for(key, it));
    has_size
        && key.id.as_deref().is_none_or(is_printable)
        && key.algorithm.as_deref().is_none_or(fits)
}
