//! The fields of an X.509 certificate (RFC 5280) that rustls does not expose. Nothing here verifies a certificate.

use std::net::IpAddr;

use der::asn1::{AnyRef, BitStringRef};
use der::oid::db::rfc4519::{COMMON_NAME, DOMAIN_COMPONENT};
use der::oid::db::rfc5280::{ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use der::oid::{AssociatedOid, ObjectIdentifier};
use der::{Decode, DecodeOwned, Sequence, Tag, Tagged as _};
use model::Timestamp;
use rustls_pki_types::CertificateDer;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, SubjectAltName};
use x509_cert::time::Time;
use x509_cert::{Version, attr::AttributeTypeAndValue};

/// The user that a client certificate names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// The common name (CN). `None` if the certificate has no CN, or has several CNs that do not form a directory path.
    pub name: Option<String>,
    pub expires: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsRole {
    Server,
    Client,
}

#[derive(Debug, Clone)]
pub struct Certificate {
    pub der: CertificateDer<'static>,
    pub subject: Subject,
    /// The subject alternative names that are host names or IP addresses.
    pub hosts: Vec<String>,
    pub(crate) begins: Timestamp,
    pub(crate) is_version_3: bool,
    pub(crate) is_authority: bool,
    pub(crate) subject_der: Vec<u8>,
    pub(crate) issuer_der: Vec<u8>,
    /// The contents of the signature's `AlgorithmIdentifier`, in the form that rustls compares.
    pub(crate) signature_algorithm: Vec<u8>,
    /// The contents of the public key's `AlgorithmIdentifier`.
    pub(crate) key_algorithm: Vec<u8>,
    pub(crate) public_key: Vec<u8>,
    /// The purposes for which the certificate is distrusted, according to the trust settings of an OpenSSL `TRUSTED
    /// CERTIFICATE`.
    pub(crate) distrusted_for: Vec<TlsRole>,
    extended_key_usage: Option<ExtendedKeyUsage>,
}

/// Like `x509_cert::Certificate`, but with names, dates and extensions left encoded. Decoding the whole certificate
/// would reject some that TLS accepts, such as one with a UUID as the identifier of an unrelated extension.
#[derive(Sequence)]
struct SignedCertificate<'a> {
    body: TbsCertificate<'a>,
    signature_algorithm: AnyRef<'a>,
    signature: BitStringRef<'a>,
}

#[derive(Sequence)]
struct TbsCertificate<'a> {
    #[asn1(context_specific = "0", default = "Default::default")]
    version: Version,
    serial_number: AnyRef<'a>,
    signature_algorithm: AnyRef<'a>,
    issuer: AnyRef<'a>,
    validity: Validity<'a>,
    subject: AnyRef<'a>,
    key: PublicKey<'a>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    issuer_unique_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "2", tag_mode = "IMPLICIT", optional = "true")]
    subject_unique_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "3", optional = "true")]
    extensions: Option<Vec<AnyRef<'a>>>,
}

#[derive(Sequence)]
struct Validity<'a> {
    not_before: AnyRef<'a>,
    not_after: AnyRef<'a>,
}

#[derive(Sequence)]
struct PublicKey<'a> {
    algorithm: AnyRef<'a>,
    bits: BitStringRef<'a>,
}

impl Subject {
    pub fn of(certificate: &[u8]) -> Option<Self> {
        Some(Certificate::parse(certificate)?.subject)
    }
}

impl TlsRole {
    pub(crate) const fn oid(self) -> ObjectIdentifier {
        match self {
            Self::Server => ID_KP_SERVER_AUTH,
            Self::Client => ID_KP_CLIENT_AUTH,
        }
    }

    /// Returns the name that OpenSSL has for this extended key usage.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Server => "serverAuth",
            Self::Client => "clientAuth",
        }
    }
}

impl Certificate {
    pub(crate) fn parse(der: &[u8]) -> Option<Self> {
        let body = SignedCertificate::from_der(der).ok()?.body;
        let extensions = body.extensions.iter().flatten();
        let extensions = Vec::from_iter(extensions.filter_map(|it| it.decode_as().ok()));
        let names = extension::<SubjectAltName>(&extensions).unwrap_or_default();
        Some(Self {
            der: der.to_vec().into(),
            subject: Subject {
                name: common_name(body.subject),
                expires: timestamp(body.validity.not_after),
            },
            hosts: names.0.iter().filter_map(host).collect(),
            begins: timestamp(body.validity.not_before),
            is_version_3: body.version == Version::V3,
            is_authority: extension::<BasicConstraints>(&extensions).is_some_and(|it| it.ca),
            subject_der: body.subject.value().to_vec(),
            issuer_der: body.issuer.value().to_vec(),
            signature_algorithm: body.signature_algorithm.value().to_vec(),
            key_algorithm: body.key.algorithm.value().to_vec(),
            public_key: body.key.bits.raw_bytes().to_vec(),
            distrusted_for: Vec::new(),
            extended_key_usage: extension(&extensions),
        })
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject_der == self.issuer_der
    }

    pub(crate) fn is_valid_at(&self, now: Timestamp) -> bool {
        (self.begins..=self.subject.expires).contains(&now)
    }

    /// Returns whether the certificate's extended key usage includes `purpose`. A certificate without that extension
    /// allows every purpose.
    pub(crate) fn allows(&self, purpose: TlsRole) -> bool {
        let usage = self.extended_key_usage.as_ref();
        usage.is_none_or(|usage| usage.0.contains(&purpose.oid()))
    }

    pub(crate) fn label(&self) -> String {
        let name = self.subject.name.as_ref();
        name.map_or_else(
            || "without a common name".to_owned(),
            |name| format!("'{}'", name.escape_debug()),
        )
    }
}

/// Splits the contents of a DER sequence or set into its elements.
pub(crate) fn elements(mut contents: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    let mut found = Vec::new();
    while !contents.is_empty() {
        let (element, rest) = AnyRef::from_der_partial(contents)?;
        found.push(element);
        contents = rest;
    }
    Ok(found)
}

/// Converts an X.509 time, clamping dates before 1970.
fn timestamp(time: AnyRef<'_>) -> Timestamp {
    let time = der::Encode::to_der(&time).and_then(|der| Time::from_der(&der));
    let millis = time.map_or(0, |time| time.to_unix_duration().as_millis());
    Timestamp::from_millis(millis.try_into().unwrap_or(i64::MAX)).unwrap_or_default()
}

fn extension<T: DecodeOwned + AssociatedOid>(extensions: &[Extension]) -> Option<T> {
    let found = extensions.iter().find(|it| it.extn_id == T::OID)?;
    T::from_der(found.extn_value.as_bytes()).ok()
}

fn host(name: &GeneralName) -> Option<String> {
    match name {
        GeneralName::DnsName(name) => Some(name.to_string()),
        GeneralName::IpAddress(address) => {
            let bytes = address.as_bytes();
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    }
}

/// Returns the subject's common name. Several common names are accepted only in a directory path such as
/// `CN=ann,CN=Users,DC=example`. There, the entry's own name is the one furthest from the domain, and the others name
/// its containers.
fn common_name(subject: AnyRef<'_>) -> Option<String> {
    let mut attributes = Vec::<AttributeTypeAndValue>::new();
    for part in elements(subject.value()).ok()? {
        for attribute in elements(part.value()).ok()? {
            let (kind, _) = AnyRef::from_der_partial(attribute.value()).ok()?;
            let kind = kind.decode_as::<ObjectIdentifier>();
            if kind.is_ok_and(|kind| [COMMON_NAME, DOMAIN_COMPONENT].contains(&kind)) {
                attributes.push(attribute.decode_as().ok()?);
            }
        }
    }
    let names = Vec::from_iter(attributes.iter().filter(|it| it.oid == COMMON_NAME));
    let is_domain = |it: &AttributeTypeAndValue| it.oid == DOMAIN_COMPONENT;
    let own = match (&names[..], &attributes[..]) {
        ([only], _) => *only,
        (_, [first, .., last]) if is_domain(first) && !is_domain(last) => last,
        (_, [first, .., last]) if is_domain(last) && !is_domain(first) => first,
        _ => return None,
    };
    text(own.value.to_ref())
}

fn text(string: AnyRef<'_>) -> Option<String> {
    let bytes = string.value();
    match string.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        // OpenSSL reads and writes this type as Latin-1.
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => Some(string.decode_as::<der::asn1::BmpString>().ok()?.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair, date_time_ymd};

    use super::*;

    fn certificate(name: Option<DnValue>, until: i32) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let organization = DnValue::UniversalString("o".try_into().unwrap());
        let subject = &mut params.distinguished_name;
        subject.push(DnType::OrganizationName, organization);
        if let Some(name) = name {
            subject.push(DnType::CommonName, name);
        }
        params.not_before = date_time_ymd(1960, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        let signed = params.self_signed(&KeyPair::generate().unwrap());
        signed.unwrap().der().to_vec()
    }

    #[test]
    fn a_huge_length_is_refused_at_any_position() {
        let huge = [&[0x88][..], &[0xff; 8]].concat();
        let bytes = certificate(Some("ann".into()), 2030);
        let mut refused = 0;
        for at in 0..bytes.len() - huge.len() {
            let mut damaged = bytes.clone();
            damaged[at..at + huge.len()].copy_from_slice(&huge);
            // Not every position is rejected: inside a value, such as the key, the bytes are not parsed as a length.
            refused += usize::from(Subject::of(&damaged).is_none());
        }
        assert!(refused > 50, "{refused}");
    }

    #[test]
    fn all_kinds_of_names_and_times_are_read() {
        let printable = DnValue::PrintableString("ann".try_into().unwrap());
        let bmp = DnValue::BmpString("änn".try_into().unwrap());
        let rows = [
            (Some("änn".into()), 2030, Some("änn"), 1_893_456_000_000),
            (Some(printable), 2050, Some("ann"), 2_524_608_000_000),
            (Some(bmp), 9999, Some("änn"), 253_370_764_800_000),
            (None, 1975, None, 157_766_400_000),
        ];
        for (name, until, expected, millis) in rows {
            let bytes = certificate(name, until);
            let subject = Subject::of(&bytes).unwrap();
            assert_eq!(subject.name.as_deref(), expected);
            assert_eq!(subject.expires.as_millis(), millis);
            assert!((0..bytes.len()).all(|end| Subject::of(&bytes[..end]).is_none()));
        }
    }
}
