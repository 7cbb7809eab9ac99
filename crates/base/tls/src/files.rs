//! Reads certificates and keys from files.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use model::limits::TLS_FILE_BYTES_MAX;
use ring::digest::{Context, SHA256};
use rustls::RootCertStore;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;

use crate::advice::{self, ExpectedObject};
use crate::certificate::{Certificate, TlsRole};
use crate::chain::Chain;
use crate::contents::{PemContents, UnusableObject};
use crate::key::PrivateKey;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct TlsError(pub(crate) String);

/// The certificate file and key file with which a client or server authenticates itself. They may be the same file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The leaf and intermediate certificates, in any order.
    pub certificate: PathBuf,
    /// The private key, which other users must not be able to read.
    pub key: PathBuf,
}

/// The contents of an [`Identity`]: a key, and the chain of its certificate.
#[derive(Debug)]
pub struct LoadedIdentity {
    pub key: PrivateKeyDer<'static>,
    pub(crate) chain: Chain,
    pub(crate) files: Identity,
}

/// The trusted certificates in a file; at least one.
#[derive(Debug)]
pub struct Authorities {
    pub(crate) certificates: Vec<Certificate>,
    path: PathBuf,
}

/// A hash of the contents and permissions of files, to detect changes. Modification times would miss a swapped symbolic
/// link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fingerprint(Vec<u8>);

impl Identity {
    /// Reads both files, and finds the certificate that matches the key.
    pub fn read(&self) -> Result<LoadedIdentity, TlsError> {
        let mut certificates = certificates(&self.certificate, ExpectedObject::Certificate)?;
        let key = private_key(&self.key)?;
        let Some((at, key)) = key.find_in(&certificates) else {
            return Err(self.mismatch(&certificates, &key));
        };
        Ok(LoadedIdentity {
            key,
            chain: Chain::new(certificates.remove(at), certificates),
            files: self.clone(),
        })
    }

    fn mismatch(&self, certificates: &[Certificate], key: &PrivateKey) -> TlsError {
        let certificate_path = &self.certificate;
        let key_path = &self.key;
        if let Some(why) = advice::unusable_pair(self, certificates, key) {
            return about(certificate_path)(why);
        }
        let parses = |it: &Certificate| webpki::EndEntityCert::try_from(&it.der).map(drop);
        match certificates.first().map(parses) {
            Some(Err(webpki::Error::UnsupportedCriticalExtension)) => about(certificate_path)(
                "it has a critical extension that is not supported; issue it again with only key usage, basic constraints \
                 and alternative names marked as critical",
            ),
            _ => about(key_path)(format!(
                "it is not the key of any certificate in {}; of several keys in a file, only the first is read",
                certificate_path.display()
            )),
        }
    }
}

impl LoadedIdentity {
    pub const fn leaf(&self) -> &Certificate {
        &self.chain.leaf
    }

    /// Returns the certificates in the order in which TLS sends them.
    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        let all = self.chain.path().chain(&self.chain.others);
        all.map(|it| it.der.clone()).collect()
    }
}

impl Authorities {
    pub fn read(path: &Path, purpose: TlsRole) -> Result<Self, TlsError> {
        let mut certificates = certificates(path, ExpectedObject::Authority)?;
        certificates.retain(|it| !it.distrusted_for.contains(&purpose));
        if certificates.is_empty() {
            let purpose = purpose.name();
            return Err(about(path)(format!(
                "the OpenSSL trust settings in it rule out {purpose}; `openssl x509` prints a certificate without them"
            )));
        }
        Ok(Self {
            certificates,
            path: path.to_owned(),
        })
    }

    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    /// Returns the SHA-256 hash of the first certificate, in hexadecimal digits.
    pub fn fingerprint(&self) -> String {
        let first = self.certificates.first().map_or(&[][..], |it| &it.der);
        let hash = ring::digest::digest(&SHA256, first);
        hash.as_ref().iter().map(|it| format!("{it:02x}")).collect()
    }

    /// Fails unless at least one authority has a key that can be used to verify signatures.
    pub(crate) fn check_keys(&self) -> Result<(), TlsError> {
        let reasons = self.certificates.iter().map(advice::unusable_authority);
        match reasons.collect::<Option<Vec<_>>>().as_deref() {
            Some([why, ..]) => Err(about(&self.path)(why)),
            _ => Ok(()),
        }
    }

    pub(crate) fn roots(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in &self.certificates {
            let why = |_| format!("the certificate {} is damaged", certificate.label());
            let added = roots.add(certificate.der.clone());
            added.map_err(why).map_err(about(&self.path))?;
        }
        Ok(roots)
    }
}

impl Fingerprint {
    /// Hashes the regular files among `paths`. Pipes are skipped, because they can be read only once.
    pub fn of<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        let mut hash = Context::new(&SHA256);
        for path in paths.into_iter().filter(|path| path.is_file()) {
            match files::text::read_bytes(path, TLS_FILE_BYTES_MAX) {
                Ok(file) => {
                    hash.update(&file.bytes);
                    hash.update(&[u8::from(file.privacy.is_ok())]);
                }
                Err(error) => hash.update(error.to_string().as_bytes()),
            }
        }
        Self(hash.finish().as_ref().to_vec())
    }
}

fn certificates(path: &Path, wanted: ExpectedObject) -> Result<Vec<Certificate>, TlsError> {
    let file = files::text::read_bytes(path, TLS_FILE_BYTES_MAX).map_err(about(path))?;
    let contents = intact(path, &file.bytes)?;
    if contents.certificates.is_empty() || contents.others.contains(&UnusableObject::Pkcs7) {
        return Err(about(path)(advice::missing(path, &contents, wanted)));
    }
    Ok(contents.certificates)
}

/// Reads a private key. Checks the file's contents before its permissions, because advice to run `chmod` would not help
/// if it is the wrong file.
fn private_key(path: &Path) -> Result<PrivateKey, TlsError> {
    let file = files::text::read_bytes(path, TLS_FILE_BYTES_MAX).map_err(about(path))?;
    let mut contents = intact(path, &file.bytes)?;
    let missing = advice::missing(path, &contents, ExpectedObject::Key);
    let key = contents.key.take().ok_or_else(|| about(path)(missing))?;
    file.privacy.map_err(about(path))?;
    Ok(key)
}

fn intact(path: &Path, bytes: &[u8]) -> Result<PemContents, TlsError> {
    let contents = PemContents::of(bytes);
    match contents.damaged_line {
        None => Ok(contents),
        Some(line) => Err(about(path)(format!(
            "the PEM block at line {line} is damaged or incomplete; copy the file again"
        ))),
    }
}

pub(crate) fn about<E: Display>(path: &Path) -> impl FnOnce(E) -> TlsError {
    move |error| {
        let name = path.to_string_lossy();
        // "LS0tLS1" is the base64 of the dashes with which PEM begins.
        TlsError(if name.contains("-----") || name.starts_with("LS0tLS1") {
            "a key or certificate was given instead of the name of its file".to_owned()
        } else {
            format!("{name}: {error}")
        })
    }
}
