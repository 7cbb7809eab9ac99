//! Any bytes as a certificate. A name that is read stands in them.

#![no_main]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use peer::pki::Authority;
use tls::Subject;

begin_with!(|| {
    let authority = Authority::generate().unwrap();
    let lines = authority
        .certificate()
        .lines()
        .filter(|line| !line.starts_with('-'));
    vec![STANDARD.decode(lines.collect::<String>()).unwrap()]
});

fuzz_target!(|input: &[u8]| {
    let name = in_proportion(input, || Subject::of(input)).and_then(|it| it.name);
    if let Some(name) = name.filter(|name| !name.is_empty()) {
        assert!(
            input
                .windows(name.len())
                .any(|part| part == name.as_bytes())
        );
    }
});
