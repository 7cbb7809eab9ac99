//! Fuzzes the messages with which a node finds and joins its cluster. Accepted input must round-trip.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    for reread in node::testing::JOIN_MESSAGES {
        if let Some(once) = reread(input) {
            assert_eq!(reread(&once), Some(once));
        }
    }
});
