//! Fuzzes the encoding of calls that are relayed through a third node. Accepted input must round-trip.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use peer::{ForwardedCall, RelayRequest};

fuzz_target!(|input: &[u8]| {
    let input = Bytes::copy_from_slice(input);
    if let Some(relayed) = RelayRequest::decode(input.clone()) {
        assert_eq!(RelayRequest::decode(relayed.encode()), Some(relayed));
    }
    if let Some(passed) = ForwardedCall::decode(input) {
        assert_eq!(ForwardedCall::decode(passed.encode()), Some(passed));
    }
});
