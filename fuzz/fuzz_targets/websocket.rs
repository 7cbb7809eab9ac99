//! Fuzzes the WebSocket frame parser. The result must not depend on how the input is split into chunks.

#![no_main]

use door_http::testing::read_frames;
use hark_fuzz::begin_with;
use libfuzzer_sys::fuzz_target;

begin_with!(|| {
    let whole = b"\x81\x82\0\0\0\0{}".to_vec();
    let parts = b"\x01\x81\x01\x02\x03\x04z\x89\x80\0\0\0\0\x80\x81\0\0\0\0}".to_vec();
    let close = b"\x88\x82\0\0\0\0\x03\xe8".to_vec();
    vec![whole, parts, close]
});

fuzz_target!(|input: &[u8]| {
    let Some((piece, bytes)) = input.split_first() else {
        return;
    };
    assert_eq!(
        read_frames(bytes, (*piece).into()),
        read_frames(bytes, bytes.len())
    );
});
