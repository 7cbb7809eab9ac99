//! Fuzzes the files and calls of a backup. Whatever is accepted must be accepted again once it is encoded.

#![no_main]

use bytes::Bytes;
use hark_fuzz::{begin_with, golden_samples};
use libfuzzer_sys::fuzz_target;

begin_with!(|| golden_samples(include_str!(
    "../../crates/machines/archive/tests/golden/archive.txt"
)));

fuzz_target!(|input: &[u8]| {
    for reading in archive::reread(&Bytes::copy_from_slice(input)) {
        assert!(archive::reread(&reading.1.clone().into()).contains(&reading));
    }
});
