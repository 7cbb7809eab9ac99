//! Fuzzes the messages of SASL PLAIN, OAUTHBEARER and SCRAM, separated by a line feed. No proof may match a decoy credential.

#![no_main]

use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use login::{LoginProof, ScramCredential, ScramExchange, ScramMechanism, ScramStart};

#[derive(Debug)]
struct Zeros;

impl model::Entropy for Zeros {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

begin_with!(|| {
    let nonce = "A".repeat(32);
    let proof = "A".repeat(43);
    let inputs = [
        "ann\0ann\0secret".to_owned(),
        "n,,\x01auth=Bearer eyJhbGciOiJub25lIn0.e30.\x01\x01".to_owned(),
        format!("n,,n=ann,r=x\nc=biws,r=x{nonce},p={proof}="),
        format!("n,a=a=2C,n=a=2C,r=x,tokenauth=false\nc=biws,r=xx{nonce},e=1,p={proof}="),
    ];
    inputs.map(String::into_bytes).into()
});

fuzz_target!(|input: &[u8]| {
    let _ = in_proportion(input, || LoginProof::of_plain(input));
    let _ = in_proportion(input, || LoginProof::of_oauthbearer(input));
    let mut messages = input.split(|byte| *byte == b'\n');
    let first = messages.next().unwrap_or_default();
    let Ok(start) = in_proportion(input, || ScramStart::parse(first)) else {
        return;
    };
    assert!(!start.user().is_empty());
    let decoy = ScramCredential::decoy(ScramMechanism::Sha256, start.user(), b"secret");
    let exchange = ScramExchange::new(start, decoy.clone(), &Zeros);
    assert_eq!(exchange.challenge().split(',').count(), 3);
    for message in messages {
        if let Ok(proof) = in_proportion(input, || exchange.proof(message)) {
            assert!(!proof.is_valid_for(&decoy));
        }
    }
});
