//! Fuzzes protocol detection. It must decide within `Protocol::BYTES_MAX` bytes, and more bytes must not change the
//! result.

#![no_main]

use hark_fuzz::begin_with;
use libfuzzer_sys::fuzz_target;
use listener_http::Protocol;

begin_with!(|| {
    let http2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    vec![b"POST /".to_vec(), http2, b"\x16\x03\x01\0\0\x01".to_vec()]
});

fuzz_target!(|input: &[u8]| {
    let first = (0..=input.len()).find_map(|end| Protocol::of(&input[..end]));
    assert_eq!(first, Protocol::of(input));
    assert!(first.is_some() || input.len() < Protocol::BYTES_MAX);
});
