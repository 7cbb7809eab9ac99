//! Fuzzes cursors, as raw text and as a payload with a valid checksum. Accepted input must round-trip.

#![no_main]

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use libfuzzer_sys::fuzz_target;
use wire::cursor::{BrowseCursor, Cursor, MultiCursor};

fuzz_target!(|input: &[u8]| {
    if let Ok(text) = str::from_utf8(input) {
        read(text);
    }
    let checksum = crc32c::crc32c(input).to_be_bytes();
    read(&URL_SAFE_NO_PAD.encode([input, &checksum].concat()));
});

fn read(text: &str) {
    if let Ok(condition) = text.parse::<wire::Condition>() {
        assert_eq!(condition.to_string(), text);
    }
    if let Ok(cursor) = text.parse::<BrowseCursor>() {
        assert_eq!(cursor.encode().parse(), Ok(cursor));
    }
    if let Ok(cursor) = text.parse::<MultiCursor>() {
        assert_eq!(cursor.encode().parse(), Ok(cursor));
    }
    if let Ok(cursor) = text.parse::<Cursor>() {
        assert_eq!(cursor.encode().parse(), Ok(cursor));
    }
}
