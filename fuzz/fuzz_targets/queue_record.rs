//! Fuzzes the records, settings and leases of queues. Accepted input must round-trip, and a record must load.

#![no_main]

use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use queue::{Lease, Record, Settings};

const SAMPLES: &str = include_str!("../../crates/machines/queue/tests/golden/records.txt");

begin_with!(|| {
    let bytes = |hex: &str| -> Vec<u8> {
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    let samples = SAMPLES.lines().filter_map(|line| line.split(' ').nth(1));
    samples.map(bytes).collect()
});

fuzz_target!(|input: &[u8]| {
    if in_proportion(input, || Record::decode(input)).is_ok() {
        assert_eq!(queue::reread(input).as_deref(), Some(input));
    }
    if let Ok(settings) = Settings::decode(input) {
        assert_eq!(settings.encode(), input);
    }
    if let Ok(lease) = String::from_utf8_lossy(input).parse::<Lease>() {
        assert_eq!(lease.to_string().parse(), Ok(lease));
    }
});
