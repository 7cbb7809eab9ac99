//! Fuzzes the decoder of MQTT over WebSocket. The result must not depend on how the input is split into chunks.

#![no_main]

use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use listener_http::websocket::{BinaryDecoder, InputEnd};

begin_with!(|| {
    let whole = b"\x01\x82\x82\0\0\0\0\xc0\0".to_vec();
    let parts = b"\x03\x02\x81\x01\x02\x03\x04z\x89\x81\0\0\0\0?\x80\x81\0\0\0\0}".to_vec();
    let close = b"\x02\x88\x82\0\0\0\0\x03\xe8".to_vec();
    vec![whole, parts, close]
});

fuzz_target!(|input: &[u8]| {
    let Some((piece, bytes)) = input.split_first() else {
        return;
    };
    let whole = in_proportion(input, || decode(bytes, bytes.len()));
    assert_eq!(decode(bytes, (*piece).into()), whole);
});

/// Returns the stream, the latest ping, and the reason for the end of the input.
fn decode(bytes: &[u8], piece_bytes: usize) -> (Vec<u8>, Option<Vec<u8>>, Option<InputEnd>) {
    let mut decoder = BinaryDecoder::default();
    let mut stream = Vec::new();
    for piece in bytes.to_vec().chunks_mut(piece_bytes.max(1)) {
        let count = decoder.decode(piece);
        stream.extend_from_slice(&piece[..count]);
    }
    (stream, decoder.take_ping(), decoder.end())
}
