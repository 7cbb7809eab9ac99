//! Fuzzes the decoders of `__progress`: the offsets of groups, and the definitions of queues. Accepted input must round-trip.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    for header in [&b""[..], b"\x01", b"\x02revision\x04jobs\x01"] {
        let bytes = [header, input].concat();
        if let Some(again) = broker::reread_progress(&bytes) {
            assert_eq!(broker::reread_progress(&again), Some(again));
        }
    }
});
