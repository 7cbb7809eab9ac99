//! Orders the certificates of a file into a chain.

use std::time::Duration;

use model::Timestamp;
use rustls_pki_types::{CertificateDer, UnixTime};
use sorted::SortedSet;

use crate::certificate::{Certificate, Subject};

/// The longest certification path that is followed. rustls accepts fewer.
const PATH_MAX: usize = 16;

/// A leaf certificate and the other certificates from its file.
#[derive(Debug, Clone)]
pub(crate) struct Chain {
    pub(crate) leaf: Certificate,
    /// The path from the leaf's issuer towards the root. If an authority's certificate was renewed and appears several
    /// times, the one that expires last is used.
    pub(crate) issuers: Vec<Certificate>,
    /// The remaining certificates. They are sent too, because a peer may need a cross-signed one.
    pub(crate) others: Vec<Certificate>,
}

impl Chain {
    /// Follows issuer names from `leaf` through `others`, and removes duplicates.
    pub(crate) fn new(leaf: Certificate, mut others: Vec<Certificate>) -> Self {
        let mut seen = SortedSet::from([leaf.der.to_vec()]);
        others.retain(|it| seen.insert(it.der.to_vec()));
        let mut issuers = Vec::new();
        while issuers.len() < PATH_MAX {
            let last = issuers.last().unwrap_or(&leaf);
            match issuer_of(last, &others) {
                Some(at) => issuers.push(others.remove(at)),
                None => break,
            }
        }
        Self {
            leaf,
            issuers,
            others,
        }
    }

    pub(crate) fn path(&self) -> impl Iterator<Item = &Certificate> {
        [&self.leaf].into_iter().chain(&self.issuers)
    }
}

impl Subject {
    /// Returns the subject of a chain that a handshake has just verified, with the earliest expiry of the leaf and its
    /// intermediates.
    pub fn of_chain(presented: &[CertificateDer<'_>]) -> Option<Self> {
        let (leaf, others) = presented.split_first()?;
        let now = Timestamp::default().after(Duration::from_secs(UnixTime::now().as_secs()));
        // Skip expired certificates, because verification cannot have used them. Skip roots, because verification
        // ignores their dates.
        let others = others.iter().filter_map(|it| Certificate::parse(it));
        let others = others.filter(|it| it.subject.expires >= now && !it.is_self_issued());
        let chain = Chain::new(Certificate::parse(leaf)?, others.collect());
        let expires = chain.path().map(|it| it.subject.expires).min()?;
        Some(Self {
            expires,
            ..chain.leaf.subject
        })
    }
}

fn issuer_of(certificate: &Certificate, candidates: &[Certificate]) -> Option<usize> {
    let candidates = candidates.iter().enumerate();
    let issuers = candidates.filter(|(_, it)| it.subject_der == certificate.issuer_der);
    let (at, _) = issuers.max_by_key(|(_, it)| it.subject.expires)?;
    (!certificate.is_self_issued()).then_some(at)
}
