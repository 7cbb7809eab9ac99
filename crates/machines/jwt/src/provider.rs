//! Lets `jsonwebtoken` verify signatures with `ring`. Its own providers would add a second cryptography library.

use catalog::{IssuerKey, KeyMaterial};
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::signature::{Error, Verifier};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: |algorithm, key| {
        let algorithm = *algorithm;
        let key = key.kind().clone();
        Ok(Box::new(RingVerifier { algorithm, key }))
    },
    // `jsonwebtoken` uses these utilities only to export keys, so they are left unimplemented.
    key_utils: KeyUtils::new_unimplemented(),
};

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKeyKind,
}

pub(crate) fn install() {
    // Fails after the first call.
    let _ = RING.install_default();
}

/// Returns whether a key may verify signatures of this algorithm. The key decides that, never the token.
pub(crate) fn is_for(key: &IssuerKey, algorithm: Algorithm) -> bool {
    let fits = match key.material {
        KeyMaterial::Rsa { .. } => algorithm.family() == AlgorithmFamily::Rsa,
        KeyMaterial::P256(_) => algorithm == Algorithm::ES256,
        KeyMaterial::P384(_) => algorithm == Algorithm::ES384,
        KeyMaterial::Ed25519(_) => algorithm == Algorithm::EdDSA,
    };
    let is_named = |name: &str| name.parse::<Algorithm>().is_ok_and(|it| it == algorithm);
    fits && key.algorithm.as_deref().is_none_or(is_named)
}

pub(crate) fn decoding_key(material: &KeyMaterial) -> DecodingKey {
    match material {
        KeyMaterial::Rsa { modulus, exponent } => {
            DecodingKey::from_rsa_raw_components(modulus, exponent)
        }
        KeyMaterial::P256(point) | KeyMaterial::P384(point) => DecodingKey::from_ec_der(point),
        KeyMaterial::Ed25519(point) => DecodingKey::from_ed_der(point),
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), Error> {
        let verified = match &self.key {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let scheme = match self.algorithm {
                    Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(Error::new()),
                };
                RsaPublicKeyComponents { n, e }.verify(scheme, message, signed)
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let scheme: &'static dyn VerificationAlgorithm = match self.algorithm {
                    Algorithm::ES256 => &signature::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED,
                    Algorithm::EdDSA => &signature::ED25519,
                    _ => return Err(Error::new()),
                };
                UnparsedPublicKey::new(scheme, point).verify(message, signed)
            }
        };
        verified.map_err(|_| Error::new())
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}
