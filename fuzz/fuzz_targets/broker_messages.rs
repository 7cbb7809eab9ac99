//! Fuzzes the messages between brokers. Accepted input must round-trip.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    // Also prepend a valid version byte, so that the fuzzer does not have to guess it.
    for bytes in [input.to_vec(), [&[1], input].concat()] {
        let bytes = Bytes::from(bytes);
        for again in broker::reread(&bytes) {
            assert_eq!(again, bytes);
        }
    }
});
