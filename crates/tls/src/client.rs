//! A client's side.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::{AlertDescription, CertificateError, ClientConfig, RootCertStore};

use crate::files::{about, authorities, certificates};
use crate::verifier::{AnyCertificate, Verifier, reason};
use crate::{Identity, TlsError, provider};

/// Whose certificates a client accepts.
#[derive(Debug, Clone, Copy)]
pub enum Trust<'a> {
    /// No certificates: the client uses plain HTTP only.
    Nobody,
    /// Those that the authorities of the system have signed.
    System,
    /// Those that the authorities in this file have signed.
    File(&'a Path),
    /// Every certificate: the server is not authenticated.
    Anybody,
}

/// The configuration of a client, which shows `identity` to servers that ask for a certificate.
pub fn client_config(
    trust: Trust<'_>,
    identity: Option<&Identity>,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| TlsError(error.to_string()))?;
    let mut roots = RootCertStore::empty();
    let builder = match trust {
        Trust::Nobody => builder.with_root_certificates(roots),
        // On a system without any, each server is refused as one of an unknown issuer.
        Trust::System => {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            builder.with_root_certificates(roots)
        }
        Trust::File(path) => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier(path)?)),
        Trust::Anybody => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate(provider()))),
    };
    let Some(identity) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    let (chain, key) = identity.read()?;
    let config = builder.with_client_auth_cert(chain, key);
    config.map_err(|error| identity.unusable(error))
}

pub(crate) fn verifier(path: &Path) -> Result<Verifier, TlsError> {
    let usual =
        WebPkiServerVerifier::builder_with_provider(Arc::new(authorities(path)?), provider());
    Ok(Verifier {
        usual: usual.build().map_err(about(path))?,
        trusted: certificates(path)?,
    })
}

/// What to tell a person, if TLS is the cause of this error.
#[must_use]
pub fn explain(error: &(dyn Error + 'static)) -> Option<String> {
    use AlertDescription as Alert;
    Some(match cause(error)? {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => {
            "its certificate is signed by an unknown authority; name that with --ca FILE".to_owned()
        }
        rustls::Error::InvalidCertificate(why)
            if reason(why) == Some(&webpki::Error::CaUsedAsEndEntity) =>
        {
            "its certificate is self-signed; name that file with --ca".to_owned()
        }
        rustls::Error::InvalidCertificate(why) => format!("its certificate is refused: {why}"),
        rustls::Error::AlertReceived(Alert::CertificateExpired) => {
            "it refuses the client certificate, which has expired or is not valid yet".to_owned()
        }
        rustls::Error::AlertReceived(Alert::HandshakeFailure) => {
            "it does not speak TLS; use http://, or start it with --tls-cert".to_owned()
        }
        rustls::Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::DecryptError
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateUnknown),
        ) => format!(
            "it refuses the client certificate ({alert:?}); is its authority in --tls-client-ca?"
        ),
        // Such as the plain answer of a node that has no connection left: that may pass.
        _ => return None,
    })
}

fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // The source of an `io::Error` skips the error that it wraps.
    let wrapped = error.downcast_ref().and_then(std::io::Error::get_ref);
    match (error.downcast_ref(), wrapped) {
        (Some(found), _) => Some(found),
        (None, Some(inner)) => cause(inner),
        (None, None) => cause(error.source()?),
    }
}
