//! Fuzzes the decoder of a node's group progress report. Accepted input must round-trip.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    for bytes in [input.to_vec(), [&[1], input].concat()] {
        if let Some(again) = broker::reread_progress(&bytes) {
            assert_eq!(broker::reread_progress(&again), Some(again));
        }
    }
});
