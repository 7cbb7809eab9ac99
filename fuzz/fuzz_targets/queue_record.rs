//! Fuzzes the records, settings and leases of queues. Accepted input must round-trip, and a record must load.

#![no_main]

use hark_fuzz::{begin_with, golden_samples, in_proportion};
use libfuzzer_sys::fuzz_target;
use queue::{Lease, Record, Settings};

const SAMPLES: &str = include_str!("../../crates/machines/queue/tests/golden/records.txt");

begin_with!(|| golden_samples(SAMPLES));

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
