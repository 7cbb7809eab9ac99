//! Recognizes the contents of a certificate or key file. It goes by the structure, because file names and PEM labels
//! are often wrong: for example, Windows labels a PKCS#7 bundle as a certificate.

use std::fmt;

use der::asn1::AnyRef;
use der::oid::ObjectIdentifier;
use der::oid::db::rfc5280::ANY_EXTENDED_KEY_USAGE;
use der::oid::db::rfc5911::ID_SIGNED_DATA;
use der::{Decode as _, Encode as _, Tag, TagNumber, Tagged as _};

use crate::certificate::{Certificate, TlsRole, elements};
use crate::key::PrivateKey;
use crate::pem::{self, Block};

const FIELD_0: Tag = Tag::ContextSpecific {
    constructed: true,
    number: TagNumber(0),
};

#[derive(Default)]
pub struct PemContents {
    pub certificates: Vec<Certificate>,
    pub(crate) key: Option<PrivateKey>,
    /// Recognized objects that cannot be used.
    pub(crate) others: Vec<UnusableObject>,
    /// The first line with a damaged PEM block.
    pub(crate) damaged_line: Option<usize>,
}

/// A format or object that is neither a readable certificate nor a readable private key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnusableObject {
    EncryptedKey,
    Pkcs12,
    /// A PKCS#7 bundle that is not in strict DER.
    Pkcs7,
    JavaKeyStore,
    Request,
    RevocationList,
    PublicKey,
    SshKey,
}

impl PemContents {
    /// Reads PEM in any text encoding, DER, or either of them in base64.
    pub fn of(bytes: &[u8]) -> Self {
        let mut contents = Self::default();
        let text = files::text::ascii(bytes);
        let decoded = pem::decode(&text);
        let (bytes, text) = match &decoded {
            Some(decoded) => (&decoded[..], files::text::ascii(decoded)),
            None => (bytes, text),
        };
        match pem::blocks(&text) {
            Ok(blocks) if blocks.is_empty() => _ = contents.add_der(bytes),
            Ok(blocks) => blocks.iter().for_each(|block| contents.add_block(block)),
            Err(line) => contents.damaged_line = Some(line),
        }
        contents
    }

    fn add_block(&mut self, block: &Block<'_>) {
        let is_needed = ["CERTIFICATE", "PRIVATE KEY", "PKCS7"]
            .iter()
            .any(|end| block.label.ends_with(end));
        match block.label {
            "OPENSSH PRIVATE KEY" => self.others.push(UnusableObject::SshKey),
            "X509 CRL" => self.others.push(UnusableObject::RevocationList),
            label if label.ends_with("REQUEST") => self.others.push(UnusableObject::Request),
            label if label.ends_with("PUBLIC KEY") => self.others.push(UnusableObject::PublicKey),
            _ if block.body.contains("Proc-Type: 4,ENCRYPTED") => {
                self.others.push(UnusableObject::EncryptedKey);
            }
            // Ignore unrelated blocks, such as curve or Diffie-Hellman parameters.
            _ if !is_needed => {}
            _ => {
                let added = pem::decode(block.body).and_then(|der| self.add_der(&der));
                if added.is_none() {
                    self.damaged_line.get_or_insert(block.line);
                }
            }
        }
    }

    /// Adds the objects in `der`. Adds nothing unless all of them are recognized.
    fn add_der(&mut self, der: &[u8]) -> Option<()> {
        if let Some(store) = key_store(der) {
            self.others.push(store);
            return Some(());
        }
        let mut found = Self::default();
        let mut rest = der;
        while !rest.trim_ascii().is_empty() {
            let Ok((object, after)) = AnyRef::from_der_partial(rest) else {
                return is_pkcs7(der).then(|| self.others.push(UnusableObject::Pkcs7));
            };
            found.add_object(object, rest.get(..rest.len() - after.len())?)?;
            rest = after;
        }
        self.certificates.append(&mut found.certificates);
        self.others.append(&mut found.others);
        self.key = self.key.take().or(found.key);
        (!der.is_empty()).then_some(())
    }

    fn add_object(&mut self, object: AnyRef<'_>, der: &[u8]) -> Option<()> {
        use Tag::{BitString, Integer, ObjectIdentifier, OctetString, Sequence};
        let fields = elements(object.value()).ok()?;
        match Vec::from_iter(fields.iter().map(|field| field.tag()))[..] {
            [Sequence, Sequence, BitString] => match Certificate::parse(der) {
                Some(certificate) => self.certificates.push(certificate),
                None => self.others.push(other_signed(*fields.first()?)?),
            },
            [Sequence, OctetString] => self.others.push(UnusableObject::EncryptedKey),
            [Sequence, BitString] | [Integer, Integer] => {
                self.others.push(UnusableObject::PublicKey);
            }
            [Integer, ..] => _ = self.key.get_or_insert(PrivateKey::parse(der, &fields)?),
            [ObjectIdentifier, FIELD_0] if is_pkcs7(der) => match bundled(*fields.last()?) {
                Some(mut certificates) => self.certificates.append(&mut certificates),
                None => self.others.push(UnusableObject::Pkcs7),
            },
            _ => self.certificates.last_mut()?.distrusted_for = distrusted_for(&fields),
        }
        Some(())
    }
}

/// Omits the key.
impl fmt::Debug for PemContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("PemContents");
        fields.field("certificates", &self.certificates.len());
        fields.field("others", &self.others).finish_non_exhaustive()
    }
}

/// Recognizes key stores by their first bytes, because they need not be valid DER.
fn key_store(bytes: &[u8]) -> Option<UnusableObject> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
            Some(UnusableObject::JavaKeyStore)
        }
        // A PKCS#12 store is an ASN.1 sequence that begins with the version 3.
        _ => after_header(bytes)?
            .starts_with(&[2, 1, 3])
            .then_some(UnusableObject::Pkcs12),
    }
}

fn is_pkcs7(bytes: &[u8]) -> bool {
    let kind = after_header(bytes).and_then(|it| ObjectIdentifier::from_der_partial(it).ok());
    kind.is_some_and(|(kind, _)| kind == ID_SIGNED_DATA)
}

/// Skips the header of a sequence in BER, whose length may be indefinite.
fn after_header(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [0x30, length, rest @ ..] => rest.get(usize::from(length.saturating_sub(0x80))..),
        _ => None,
    }
}

/// Returns the certificates of a PKCS#7 `SignedData` (RFC 5652, section 5.1).
fn bundled(content: AnyRef<'_>) -> Option<Vec<Certificate>> {
    let signed_data = AnyRef::from_der(content.value()).ok()?;
    let fields = elements(signed_data.value()).ok()?;
    let set = fields.iter().find(|field| field.tag() == FIELD_0)?;
    let certificates = elements(set.value()).ok()?.into_iter();
    certificates
        .map(|it| Certificate::parse(&it.to_der().ok()?))
        .collect()
}

/// Recognizes certificate signing requests and revocation lists, which have the same signed outer structure as
/// certificates.
fn other_signed(body: AnyRef<'_>) -> Option<UnusableObject> {
    let fields = elements(body.value()).ok()?;
    let is_time = |it: &AnyRef<'_>| matches!(it.tag(), Tag::UtcTime | Tag::GeneralizedTime);
    match fields.len() {
        _ if fields.iter().any(is_time) => Some(UnusableObject::RevocationList),
        3 | 4 => Some(UnusableObject::Request),
        _ => None,
    }
}

/// Returns the roles for which a `TRUSTED CERTIFICATE` must not be trusted, according to the lists of trusted and
/// rejected purposes that OpenSSL appends to it.
fn distrusted_for(settings: &[AnyRef<'_>]) -> Vec<TlsRole> {
    let lists = |tag: Tag, purpose: TlsRole| {
        let list = settings.iter().find(|it| it.tag() == tag)?;
        let list = elements(list.value()).unwrap_or_default().into_iter();
        let mut list = list.filter_map(|it| it.decode_as::<ObjectIdentifier>().ok());
        Some(list.any(|it| it == purpose.oid() || it == ANY_EXTENDED_KEY_USAGE))
    };
    let mut purposes = vec![TlsRole::Server, TlsRole::Client];
    purposes
        .retain(|&it| lists(Tag::Sequence, it) == Some(false) || lists(FIELD_0, it) == Some(true));
    purposes
}
