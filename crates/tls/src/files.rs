//! Certificates and keys in PEM files.

use std::path::{Path, PathBuf};

use model::limits::TLS_FILE_BYTES_MAX;
use rustls::RootCertStore;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;

use crate::verifier::reason;

/// Why TLS cannot be used with these files.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct TlsError(pub(crate) String);

/// The files with which one side proves who it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Its certificate first, then those of intermediate authorities.
    pub certificate: PathBuf,
    /// Its private key, which other users must not be able to read.
    pub key: PathBuf,
}

pub(crate) type Chain = Vec<CertificateDer<'static>>;

impl Identity {
    pub(crate) fn read(&self) -> Result<(Chain, PrivateKeyDer<'static>), TlsError> {
        let (chain, path) = (certificates(&self.certificate)?, &self.key);
        let text = textfile::read_secret(path, TLS_FILE_BYTES_MAX).map_err(about(path))?;
        let why = match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
            Ok(key) => return Ok((chain, key)),
            Err(_) if text.contains("ENCRYPTED") => {
                "the key has a passphrase; remove it with `openssl pkey`"
            }
            Err(_) => "there is no private key in it, in the format PEM",
        };
        Err(about(path)(why))
    }

    /// Why rustls has refused the two.
    pub(crate) fn unusable(&self, error: rustls::Error) -> TlsError {
        let certificate = self.certificate.display();
        if let rustls::Error::InvalidCertificate(why) = &error
            && reason(why) == Some(&webpki::Error::UnsupportedCertVersion)
        {
            return about(&self.certificate)(
                "it is a certificate of version 1; sign it with an extension, as `openssl x509 -extfile` does",
            );
        }
        about(&self.key)(match error {
            rustls::Error::InconsistentKeys(_) => {
                format!("it is not the key of the first certificate in {certificate}")
            }
            error => format!("it cannot be used with {certificate}: {error}"),
        })
    }
}

/// The authorities in a file.
pub(crate) fn authorities(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(about(path))?;
    }
    Ok(roots)
}

pub(crate) fn certificates(path: &Path) -> Result<Chain, TlsError> {
    let text = textfile::read(path, TLS_FILE_BYTES_MAX).map_err(about(path))?;
    let found: Result<Chain, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let none = "there is no certificate in it, in the format PEM";
    let found = found.ok().filter(|chain| !chain.is_empty());
    found.ok_or_else(|| about(path)(none))
}

pub(crate) fn about<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> TlsError {
    move |error| TlsError(format!("{}: {error}", path.display()))
}
