//! Private keys, and the algorithms that the cryptography library supports.

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, OctetStringRef, UintRef};
use der::{Decode as _, Encode as _, Sequence, Tag, Tagged as _};
use rustls::sign::CertifiedKey;
use rustls_pki_types::alg_id::{ECDSA_P256, ECDSA_P384, ED25519, RSA_ENCRYPTION};
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use zeroize::Zeroizing;

use crate::certificate::{Certificate, elements};
use crate::provider;

/// The sizes of RSA keys whose signatures can be verified. Signing is limited to [`RSA_SIGNING_BITS`].
const RSA_VERIFYING_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;
const RSA_SIGNING_BITS: [usize; 3] = [2048, 3072, 4096];

/// The names of common algorithms and curves, by object identifier, for error messages about unsupported keys and
/// signatures.
const NAMES: [(&str, &str); 17] = [
    ("1.2.840.10040.4.1", "DSA"),
    ("1.2.840.10045.4.1", "ECDSA and SHA-1"),
    ("1.2.840.10045.4.3.1", "ECDSA and SHA-224"),
    ("1.2.840.10045.4.3.2", "ECDSA and SHA-256"),
    ("1.2.840.10045.4.3.3", "ECDSA and SHA-384"),
    ("1.2.840.10045.4.3.4", "ECDSA and SHA-512"),
    ("1.2.840.113549.1.1.4", "RSA and MD5"),
    ("1.2.840.113549.1.1.5", "RSA and SHA-1"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.113549.1.1.14", "RSA and SHA-224"),
    ("1.3.36.3.3.2.8.1.1.7", "brainpoolP256r1"),
    ("1.3.101.110", "X25519"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.132.0.33", "P-224"),
    ("1.3.132.0.35", "P-521"),
    ("2.16.840.1.101.3.4.3.2", "DSA and SHA-256"),
];

pub(crate) enum PrivateKey {
    /// The private scalar of an elliptic curve key. The certificate supplies the curve and the public point, so it does
    /// not matter how the key file encodes them, or whether it contains them at all.
    Elliptic(Zeroizing<Vec<u8>>),
    Pkcs1(Zeroizing<Vec<u8>>),
    Pkcs8(Zeroizing<Vec<u8>>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UnsupportedKey {
    /// The name of its algorithm, curve or size.
    Algorithm(String),
    /// The key has explicit curve parameters instead of a named curve, or its point is compressed.
    Encoding,
}

/// `ECPrivateKey` (RFC 5915) as the cryptography library requires it.
#[derive(Sequence)]
struct Sec1<'a> {
    version: u8,
    secret: &'a OctetStringRef,
    #[asn1(context_specific = "1")]
    public: BitStringRef<'a>,
}

impl PrivateKey {
    /// Recognizes PKCS#8, SEC 1 and PKCS#1 by the `fields` of the sequence `der`.
    pub(crate) fn parse(der: &[u8], fields: &[AnyRef<'_>]) -> Option<Self> {
        let copy = |bytes: &[u8]| Zeroizing::new(bytes.to_vec());
        let [_, second, rest @ ..] = fields else {
            return None;
        };
        match second.tag() {
            Tag::OctetString => Some(Self::Elliptic(copy(second.value()))),
            Tag::Integer => Some(Self::Pkcs1(copy(der))),
            Tag::Sequence if is_elliptic(second.value()) => {
                let inner = AnyRef::from_der(rest.first()?.value()).ok()?;
                let secret = *elements(inner.value()).ok()?.get(1)?;
                Some(Self::Elliptic(copy(secret.value())))
            }
            Tag::Sequence => Some(Self::Pkcs8(copy(der))),
            _ => None,
        }
    }

    /// Returns the position of the first certificate for this key, and the key in a form that rustls accepts.
    pub(crate) fn find_in(
        &self,
        certificates: &[Certificate],
    ) -> Option<(usize, PrivateKeyDer<'static>)> {
        let provider = provider();
        certificates.iter().enumerate().find_map(|(at, it)| {
            let key = self.encode_for(it)?;
            let paired = CertifiedKey::from_der(vec![it.der.clone()], key.clone_key(), &provider);
            paired.is_ok().then_some((at, key))
        })
    }

    /// Returns whether this is an RSA key that the cryptography library refuses to sign with.
    pub(crate) fn is_refused_rsa(&self) -> bool {
        let key: PrivateKeyDer<'static> = match self {
            Self::Pkcs1(der) => PrivatePkcs1KeyDer::from(der.to_vec()).into(),
            Self::Pkcs8(der) => PrivatePkcs8KeyDer::from(der.to_vec()).into(),
            Self::Elliptic(_) => return false,
        };
        provider().key_provider.load_private_key(key).is_err()
    }

    fn encode_for(&self, certificate: &Certificate) -> Option<PrivateKeyDer<'static>> {
        Some(match self {
            Self::Pkcs1(der) => PrivatePkcs1KeyDer::from(der.to_vec()).into(),
            Self::Pkcs8(der) => PrivatePkcs8KeyDer::from(der.to_vec()).into(),
            Self::Elliptic(secret) => {
                // Normalize the scalar's length: some tools omit its leading zeros, and some add a zero byte for the
                // sign.
                let mut padded = Zeroizing::new(vec![0; certificate.public_key.len() / 2]);
                let digits = UintRef::new(secret).ok()?;
                let start = padded.len().checked_sub(digits.as_bytes().len())?;
                padded.get_mut(start..)?.copy_from_slice(digits.as_bytes());
                let key = Sec1 {
                    version: 1,
                    secret: OctetStringRef::new(&padded).ok()?,
                    public: BitStringRef::from_bytes(&certificate.public_key).ok()?,
                };
                PrivateSec1KeyDer::from(key.to_der().ok()?).into()
            }
        })
    }
}

impl Certificate {
    /// Checks that signatures made with this certificate's key can be verified.
    pub(crate) fn check_verifying(&self) -> Result<(), UnsupportedKey> {
        self.check_key(|bits| RSA_VERIFYING_BITS.contains(&bits))
    }

    /// Checks that this process can sign with the certificate's key.
    pub(crate) fn check_signing(&self) -> Result<(), UnsupportedKey> {
        self.check_key(|bits| RSA_SIGNING_BITS.contains(&bits))
    }

    pub(crate) fn has_supported_signature(&self) -> bool {
        let mut supported = provider().signature_verification_algorithms.all.iter();
        supported.any(|it| *it.signature_alg_id() == *self.signature_algorithm)
    }

    pub(crate) fn has_rsa_key(&self) -> bool {
        *self.key_algorithm == *RSA_ENCRYPTION
    }

    fn check_key(&self, allows_rsa_bits: fn(usize) -> bool) -> Result<(), UnsupportedKey> {
        const UNCOMPRESSED: u8 = 4;
        let algorithm = &*self.key_algorithm;
        if *algorithm == *ECDSA_P256 || *algorithm == *ECDSA_P384 {
            let is_uncompressed = self.public_key.first() == Some(&UNCOMPRESSED);
            return is_uncompressed
                .then_some(())
                .ok_or(UnsupportedKey::Encoding);
        }
        if *algorithm == *ED25519 {
            return Ok(());
        }
        if self.has_rsa_key() {
            return match rsa_bits(&self.public_key).unwrap_or(0) {
                bits if allows_rsa_bits(bits) => Ok(()),
                bits => Err(UnsupportedKey::Algorithm(format!("RSA with {bits} bits"))),
            };
        }
        let parameters = elements(algorithm).ok().and_then(|it| it.get(1).copied());
        match parameters {
            Some(it) if is_elliptic(algorithm) && it.tag() == Tag::Sequence => {
                Err(UnsupportedKey::Encoding)
            }
            _ => Err(UnsupportedKey::Algorithm(algorithm_name(algorithm))),
        }
    }
}

/// Returns the name of the algorithm in the contents of an `AlgorithmIdentifier`. For an elliptic curve key, returns
/// the name of the curve.
pub(crate) fn algorithm_name(algorithm: &[u8]) -> String {
    let fields = elements(algorithm).unwrap_or_default();
    let oid = fields.get(usize::from(is_elliptic(algorithm)));
    let Some(oid) = oid.and_then(|it| it.decode_as::<ObjectIdentifier>().ok()) else {
        return "an unknown algorithm".to_owned();
    };
    let oid = oid.to_string();
    match NAMES.iter().find(|(known, _)| *known == oid) {
        Some((_, name)) => (*name).to_owned(),
        None => format!("the algorithm {oid}"),
    }
}

fn is_elliptic(algorithm: &[u8]) -> bool {
    use der::oid::db::rfc5912::ID_EC_PUBLIC_KEY;
    ObjectIdentifier::from_der_partial(algorithm).is_ok_and(|(oid, _)| oid == ID_EC_PUBLIC_KEY)
}

fn rsa_bits(public_key: &[u8]) -> Option<usize> {
    let modulus_and_exponent = Vec::<UintRef<'_>>::from_der(public_key).ok()?;
    Some(modulus_and_exponent.first()?.as_bytes().len() * 8)
}
