//! Fuzzes the parsers for certificates and for files of certificates and keys. A certificate found in a file must parse
//! the same on its own.

#![no_main]

use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use peer::pki::{Authority, CertHolder};
use tls::{PemContents, Subject};

begin_with!(|| {
    let authority = Authority::generate().unwrap();
    let node = authority.issue(CertHolder::Any).unwrap();
    let pem = [
        node.key.as_str(),
        node.certificate.as_str(),
        authority.certificate(),
    ]
    .concat();
    let certificates = PemContents::of(pem.as_bytes()).certificates;
    let ders = certificates.iter().map(|it| it.der.to_vec());
    ders.chain([pem.into_bytes()]).collect::<Vec<_>>()
});

fuzz_target!(|input: &[u8]| {
    in_proportion(input, || Subject::of(input));
    for found in in_proportion(input, || PemContents::of(input)).certificates {
        assert_eq!(Subject::of(&found.der), Some(found.subject));
    }
});
