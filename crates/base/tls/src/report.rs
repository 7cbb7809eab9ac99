//! Warnings about certificates that load successfully, but are about to expire or will be refused by peers.

use std::time::Duration;

use der::DateTime;
use model::Timestamp;
use sorted::{Order as _, SortedMap};

use crate::advice::{reissue, unusable_authority};
use crate::certificate::{Certificate, TlsRole};
use crate::files::{Authorities, LoadedIdentity};

/// The time before a certificate's expiry at which warnings begin.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// The validity periods and defects of a set of certificates.
#[derive(Debug, Clone, Default)]
pub struct CertificateReport {
    periods: Vec<ValidityPeriod>,
    defects: Vec<String>,
}

#[derive(Debug, Clone)]
struct ValidityPeriod {
    /// The text that begins each warning: the name of the certificate and its command-line option.
    certificate: String,
    begins: Timestamp,
    expires: Timestamp,
    remedy: &'static str,
}

impl CertificateReport {
    /// Adds a certificate chain to the report. `option` is the option that names its file, `purposes` are the roles in
    /// which it is presented, and `remedy` says how to renew it.
    pub fn add_chain(
        &mut self,
        option: &str,
        identity: &LoadedIdentity,
        purposes: &[TlsRole],
        remedy: &'static str,
    ) {
        let leaf = identity.leaf();
        let own = format!("the certificate of {option}");
        for (defect, extension) in leaf_defects(leaf, purposes) {
            let advice = reissue(&identity.files, extension.as_deref());
            self.add_defect(format!("{own} {defect}; {advice}"));
        }
        self.add_period(own, leaf, remedy);
        for issuer in &identity.chain.issuers {
            let name = format!("the authority {} in {option}", issuer.label());
            // The signature on a root certificate is never verified.
            if let Some(defect) = signature_defect(issuer).filter(|_| !issuer.is_self_issued()) {
                self.add_defect(format!("{name} {defect}; issue it again with SHA-256"));
            }
            self.add_key_defect(option, issuer);
            self.add_period(name, issuer, "put its renewed certificate into the file");
        }
    }

    /// Adds the authorities from the file that `option` names. If an authority's certificate was renewed and appears
    /// several times, only the one that expires last counts.
    pub fn add_authorities(&mut self, option: &str, authorities: &Authorities) {
        let mut by_expiry = Vec::from_iter(&authorities.certificates);
        by_expiry.order_by_key(|it| it.subject.expires);
        let latest = by_expiry.into_iter().map(|it| (&it.subject_der, it));
        for authority in SortedMap::from_iter(latest).into_values() {
            let name = format!("the authority {} in {option}", authority.label());
            self.add_key_defect(option, authority);
            self.add_period(name, authority, "renew it, or remove it from the file");
        }
    }

    pub fn add_defect(&mut self, warning: String) {
        self.defects.push(warning);
    }

    pub fn expires(&self) -> Option<Timestamp> {
        self.periods.iter().map(|period| period.expires).min()
    }

    /// Returns the reasons for which a peer may refuse the certificates at the time `now`.
    pub fn problems(&self, now: Timestamp) -> Vec<String> {
        self.within(now, Duration::ZERO)
    }

    /// Returns the problems, and the certificates that expire within two weeks.
    pub fn warnings(&self, now: Timestamp) -> Vec<String> {
        self.within(now, EXPIRY_NOTICE)
    }

    fn within(&self, now: Timestamp, notice: Duration) -> Vec<String> {
        let dates = self.periods.iter().filter_map(|it| it.warning(now, notice));
        dates.chain(self.defects.iter().cloned()).collect()
    }

    fn add_key_defect(&mut self, option: &str, authority: &Certificate) {
        let defect = unusable_authority(authority).map(|why| format!("{option}: {why}"));
        self.defects.extend(defect);
    }

    fn add_period(&mut self, name: String, certificate: &Certificate, remedy: &'static str) {
        self.periods.push(ValidityPeriod {
            certificate: name,
            begins: certificate.begins,
            expires: certificate.subject.expires,
            remedy,
        });
    }
}

impl ValidityPeriod {
    fn warning(&self, now: Timestamp, notice: Duration) -> Option<String> {
        let date = |time: Timestamp| date(time.as_millis().unsigned_abs() / 1000);
        let name = &self.certificate;
        let remedy = self.remedy;
        if self.expires < now {
            Some(format!(
                "{name} has expired, on {}; {remedy}",
                date(self.expires)
            ))
        } else if now < self.begins {
            let begins = date(self.begins);
            let now = date(now);
            Some(format!(
                "{name} is not valid before {begins}, and this machine's clock says {now}"
            ))
        } else if self.expires < now.after(notice) {
            Some(format!(
                "{name} expires within two weeks, on {}; {remedy}",
                date(self.expires)
            ))
        } else {
            None
        }
    }
}

pub(crate) fn date(seconds: u64) -> String {
    let time = DateTime::from_unix_duration(Duration::from_secs(seconds));
    time.unwrap_or(DateTime::INFINITY).to_string()
}

/// Returns each defect with the extension that corrects it.
fn leaf_defects(leaf: &Certificate, purposes: &[TlsRole]) -> Vec<(String, Option<String>)> {
    let mut defects = Vec::from_iter(signature_defect(leaf).map(|defect| (defect, None)));
    let mut add = |defect: String, extension: String| defects.push((defect, Some(extension)));
    if let Some(lacking) = purposes.iter().find(|&&it| !leaf.allows(it)) {
        let all = Vec::from_iter(purposes.iter().map(|it| it.name())).join(",");
        add(
            format!("lacks the extended key usage {}", lacking.name()),
            format!("extendedKeyUsage={all}"),
        );
    }
    if purposes.contains(&TlsRole::Server) && leaf.hosts.is_empty() {
        add(
            "has no subject alternative name (SAN), and most clients ignore the common name"
                .to_owned(),
            "subjectAltName=DNS:HOST".to_owned(),
        );
    }
    // A leaf must not be marked as an authority. The exception is a self-signed server certificate, which clients
    // accept if it is configured as their authority.
    if leaf.is_authority && !(leaf.is_self_issued() && purposes == [TlsRole::Server]) {
        add(
            "is marked as an authority (CA:TRUE)".to_owned(),
            "basicConstraints=CA:FALSE".to_owned(),
        );
    }
    defects
}

fn signature_defect(certificate: &Certificate) -> Option<String> {
    let algorithm = &certificate.signature_algorithm;
    (!certificate.has_supported_signature())
        .then(|| crate::explain::unsupported_signature(algorithm))
}
