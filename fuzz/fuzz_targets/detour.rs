//! Fuzzes the encoding of calls that are relayed through a third node. Accepted input must round-trip.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use peer::{Passed, Relayed};

fuzz_target!(|input: &[u8]| {
    let input = Bytes::copy_from_slice(input);
    if let Some(relayed) = Relayed::decode(input.clone()) {
        assert_eq!(Relayed::decode(relayed.encode()), Some(relayed));
    }
    if let Some(passed) = Passed::decode(input) {
        assert_eq!(Passed::decode(passed.encode()), Some(passed));
    }
});
