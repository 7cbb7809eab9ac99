//! Fuzzes request heads: the first line is the target, and each further line is a header. Parsed parameters must
//! contain only data that the client sent.

#![no_main]

use door_http_admin::testing::read_head;
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;

/// The replacement character for invalid UTF-8.
const REPLACED: char = '\u{fffd}';

begin_with!(|| {
    let heads = [
        "/poll?topic=t&from=1h&partition=0,1&max=10&timeout_ms=5&prefer=3\nhost: localhost:7070",
        "/poll?topic=t&group=g&consumer=c&auto_commit=true&session_timeout_ms=9&order=partition\norigin: https://app.example",
        "/topics/t/records?key=%C3%BC+x&acks=copies=2\ncontent-type: application/x-ndjson; charset=utf-8\ncontent-encoding: identity",
        "/topics/t/batches?partition=1&topic_id=00000000000000000000000000000007&acks=all\nsec-fetch-site: cross-site",
        "/admin/topics?name=t&partitions=3&rf=2&mode=gossip\nhost: a.test",
        "/topics/t/stream?from=2026-01-31T12:00:00.5%2B01:00&order=hlc\nhost: node-3.example",
        "/admin/nodes/0b11/replace?lose_partitions=true\nhost: [::1]:1",
    ];
    heads.map(|head| head.as_bytes().to_vec()).into()
});

fuzz_target!(|input: &[u8]| {
    let mut lines = input.split(|byte| *byte == b'\n');
    let target = lines.next().unwrap_or_default();
    let headers = lines.filter_map(|line| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        Some((&line[..colon], line[colon + 1..].trim_ascii()))
    });
    let headers: Vec<_> = headers.collect();
    in_proportion(input, || check(target, &headers));
    in_proportion(input, || check(&[b"/?", target].concat(), &headers));
});

fn check(target: &[u8], headers: &[(&[u8], &[u8])]) {
    let Some(read) = read_head(target, headers) else {
        return;
    };
    let sent = String::from_utf8_lossy(target).to_ascii_lowercase();
    let is_sent = sent.contains(REPLACED) || sent.contains("%ef%bf%bd");
    assert!(
        is_sent || !read.iter().any(|parameters| parameters.contains(REPLACED)),
        "{read:?}"
    );
}
