//! Fuzzes the HTTP/2 frame filter. Its output must not depend on how the input is split into chunks.

#![no_main]

use bytes::BytesMut;
use hark_fuzz::begin_with;
use libfuzzer_sys::fuzz_target;
use listener_http::FrameFilter;

begin_with!(|| {
    let frames: [&[u8]; 3] = [
        b"\0\0\x0a\x01\x04\0\0\0\x01\x83\x41\x07a:1,b:2",
        b"\0\0\x05\x01\x04\0\0\0\x01\x41\x83\x1f\xea\x3f",
        b"\0\0\0\0\0\0\0\0\x01",
    ];
    frames.map(Vec::from).into()
});

fuzz_target!(|input: &[u8]| {
    assert_eq!(filtered(input, 7), filtered(input, input.len().max(1)));
});

fn filtered(frames: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut input = BytesMut::from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    let mut filter = FrameFilter::default();
    let mut output = Vec::new();
    let mut frames_left = usize::MAX;
    for piece in frames.chunks(piece_bytes) {
        input.extend_from_slice(piece);
        filter.pass(&mut input, &mut output, &mut frames_left);
    }
    output
}
