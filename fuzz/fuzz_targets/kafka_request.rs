//! Fuzzes the requests of every Kafka API and version that the door serves.
//!
//! The door bounds a decoded request by its number of fields, not in proportion to its size, so libFuzzer's allocation
//! limit is the memory check.

#![no_main]

use bytes::Bytes;
use door_kafka_admin::APIS;
use hark_fuzz::begin_with;
use libfuzzer_sys::fuzz_target;

begin_with!(|| {
    // Zeros are empty strings and arrays in the older encoding, and ones in the compact one.
    let requests = |key| (0..32).flat_map(move |version| [0, 1].map(|fill| (key, version, fill)));
    let frame = |(key, version, fill): (u8, u8, u8)| {
        [&[0, key, 0, version, 0, 0, 0, 1, 0, 0, 0][..], &[fill; 200]].concat()
    };
    let frames = (0..128).flat_map(requests).map(frame);
    frames.filter(|it| APIS.is_served(it)).collect()
});

fuzz_target!(|input: &[u8]| {
    APIS.decodes(&Bytes::copy_from_slice(input));
});
