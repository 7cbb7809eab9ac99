//! Classifies a failed handshake for clients that react to certificate errors.

use std::error::Error;

use rustls::AlertDescription as Alert;

use crate::explain::cause;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectedCertificate {
    Server,
    Client,
    /// The server requires a client certificate, and the client has none.
    Missing,
}

/// Returns which certificate caused a client's connection error, if any did.
pub fn rejected_certificate(error: &(dyn Error + 'static)) -> Option<RejectedCertificate> {
    match cause(error)? {
        rustls::Error::InvalidCertificate(_) => Some(RejectedCertificate::Server),
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            Some(RejectedCertificate::Missing)
        }
        rustls::Error::AlertReceived(
            Alert::CertificateExpired
            | Alert::UnknownCA
            | Alert::DecryptError
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateUnknown,
        ) => Some(RejectedCertificate::Client),
        _ => None,
    }
}
