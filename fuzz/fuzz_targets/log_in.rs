//! Fuzzes the start of a connection and, line by line, its login headers. A parsed login must round-trip. The same
//! lines also serve as `X-Forwarded-For` values, which must never let a client hide its address.

#![no_main]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use door::forwarded_client;
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use listener_http::Protocol;
use login::LoginProof;

begin_with!(|| {
    let token = format!("hark_{}YW5u", "A".repeat(44));
    let heads = [
        format!(
            "GET / HTTP/1.1\nauthorization: Basic {}",
            STANDARD.encode("änn:a:b")
        ),
        format!("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nauthorization: Bearer {token}"),
        format!(
            "\x16\x03\x01\0\0\x01\nauthorization: basic {}",
            STANDARD.encode(format!(":{token}"))
        ),
        "[2001:db8::1]:80, fe80::1%eth0\n192.0.2.7:1, 10.0.0.2".to_owned(),
    ];
    heads.map(String::into_bytes).into()
});

fuzz_target!(|input: &[u8]| {
    assert!(Protocol::of(input).is_some() || input.len() < Protocol::BYTES_MAX);
    for line in input.split(|byte| *byte == b'\n') {
        let header = line.strip_prefix(b"authorization:").unwrap_or(line);
        let proof = in_proportion(input, || LoginProof::of_header(header));
        if let LoginProof::Password { user, password } = &proof {
            let again = STANDARD.encode(format!("{user}:{}", password.exposed()));
            assert_eq!(
                LoginProof::of_header(format!("Basic {again}").as_bytes()),
                proof
            );
        }
        assert_ne!(proof, LoginProof::None, "a header is never taken for none");
    }
    let trusted = ["10.0.0.0/8".parse().unwrap()];
    let proxy = [10, 0, 0, 1].into();
    let lines = || input.split(|byte| *byte == b'\n');
    in_proportion(input, || forwarded_client(&trusted, proxy, lines()));
    let client = forwarded_client(&trusted, proxy, lines().chain([&b"192.0.2.1"[..]]));
    assert_eq!(client, Some(([192, 0, 2, 1], 0).into()));
});
