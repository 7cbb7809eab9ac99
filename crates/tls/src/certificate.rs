//! Reads the two fields of a certificate that rustls does not show (RFC 5280, section 4.1).

use model::Timestamp;
use yasna::tags::{TAG_PRINTABLESTRING, TAG_UTCTIME};
use yasna::{ASN1Result, BERReader, Tag};

const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];

/// Whose a certificate is, and for how long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// Its common name (CN); none unless it has exactly one.
    pub name: Option<String>,
    /// The end of its validity.
    pub expires: Timestamp,
}

impl Subject {
    /// Reads a certificate in DER, without verifying it.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Option<Self> {
        check_lengths(certificate)?;
        let signed = fields(certificate)?.into_iter().next()?;
        let fields = fields(&signed)?;
        // The version may be left out. Serial number, algorithm and issuer follow.
        let has_version = yasna::parse_der(fields.first()?, |it| {
            it.read_tagged(Tag::context(0), |version| version.read_u8())
        });
        let [validity, subject, ..] = fields.get(3 + usize::from(has_version.is_ok())..)? else {
            return None;
        };
        let end = yasna::parse_der(self::fields(validity)?.get(1)?, time).ok()?;
        let mut names = yasna::parse_der(subject, common_names).ok()?;
        Some(Self {
            name: names.pop().filter(|_| names.is_empty()),
            expires: Timestamp::from_millis(end.saturating_mul(1000)).unwrap_or_default(),
        })
    }
}

/// Fails if an element, at any depth, is longer than its parent. yasna overflows when it skips such an element.
fn check_lengths(certificate: &[u8]) -> Option<()> {
    const CONSTRUCTED: u8 = 0x20;
    /// The tag continues in further bytes. No field of a certificate has such a tag.
    const LONG_TAG: u8 = 0x1f;
    let mut unchecked = vec![certificate];
    while let Some(elements) = unchecked.pop() {
        let [tag, first, after @ ..] = elements else {
            continue;
        };
        let (length, contents) = match first.checked_sub(0x80) {
            _ if tag & LONG_TAG == LONG_TAG => return None,
            None => (usize::from(*first), after),
            Some(count) => {
                let (digits, contents) = after.split_at_checked(count.into())?;
                let append =
                    |sum: usize, digit: &u8| Some(sum.checked_mul(256)? + usize::from(*digit));
                (digits.iter().try_fold(0, append)?, contents)
            }
        };
        let (contents, next) = contents.split_at_checked(length)?;
        unchecked.push(next);
        if tag & CONSTRUCTED != 0 {
            unchecked.push(contents);
        }
    }
    Some(())
}

fn fields(sequence: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |it| {
        it.collect_sequence_of(|field| field.read_der())
    })
    .ok()
}

/// In seconds since 1970.
fn time(reader: BERReader<'_, '_>) -> ASN1Result<i64> {
    Ok(match reader.lookahead_tag()? {
        TAG_UTCTIME => reader.read_utctime()?.datetime().unix_timestamp(),
        _ => reader.read_generalized_time()?.datetime().unix_timestamp(),
    })
}

fn common_names(name: BERReader<'_, '_>) -> ASN1Result<Vec<String>> {
    let parts = name.collect_sequence_of(|part| part.collect_set_of(common_name))?;
    Ok(parts.into_iter().flatten().flatten().collect())
}

fn common_name(attribute: BERReader<'_, '_>) -> ASN1Result<Option<String>> {
    attribute.read_sequence(|attribute| {
        let is_common_name = attribute.next().read_oid()?.components()[..] == COMMON_NAME;
        let value = attribute.next();
        match value.lookahead_tag()? {
            _ if !is_common_name => value.read_der().map(|_| None),
            TAG_PRINTABLESTRING => value.read_printable_string().map(Some),
            _ => value.read_utf8string().map(Some),
        }
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair, date_time_ymd};

    use super::*;

    fn certificate(name: Option<DnValue>, until: i32) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationName, "o");
        if let Some(name) = name {
            params.distinguished_name.push(DnType::CommonName, name);
        }
        params.not_after = date_time_ymd(until, 1, 1);
        let signed = params.self_signed(&KeyPair::generate().unwrap());
        signed.unwrap().der().to_vec()
    }

    #[test]
    fn a_huge_length_is_refused_wherever_it_stands() {
        let huge = [&[0x88][..], &[0xff; 8]].concat();
        let bytes = certificate(Some("ann".into()), 2030);
        let mut refused = 0;
        for at in 0..bytes.len() - huge.len() {
            let mut damaged = bytes.clone();
            damaged[at..at + huge.len()].copy_from_slice(&huge);
            // In the key or the signature it is no length.
            refused += usize::from(Subject::of(&damaged).is_none());
        }
        assert!(refused > 100, "{refused}");
    }

    #[test]
    fn both_kinds_of_names_and_times_are_read() {
        let printable = DnValue::PrintableString("ann".try_into().unwrap());
        let rows = [
            (Some("änn".into()), 2030, Some("änn"), 1_893_456_000_000),
            (Some(printable), 2050, Some("ann"), 2_524_608_000_000),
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
