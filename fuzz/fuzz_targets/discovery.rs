//! Fuzzes the discovery service's registration bodies and its map file. A registered node must appear in the map, and
//! the map must round-trip.

#![no_main]
#![allow(
    dead_code,
    reason = "these files are a part of the program, which is no library"
)]

#[path = "../../crates/cli/serve/src/discovery/node_map.rs"]
mod node_map;

use hark_fuzz::{begin_with, in_proportion};
use http_api::read_json;
use http_api::{BrokerEntry, BrokerMap};
use libfuzzer_sys::fuzz_target;
use node_map::NodeMap;

begin_with!(|| {
    let bodies = [
        r#"{"version":2,"brokers":[{"id":1,"peer":"a:1","http":"http://a:2"},{"peer":"[::1]:1","http":"http://b:2"}]}"#,
        "{\"peer\":\"a:1\",\"http\":\"http://a:2\"}\n{\"id\":1,\"peer\":\"a:1\",\"http\":\"http://a:2\"}",
    ];
    bodies.map(|body| body.as_bytes().to_vec()).into()
});

fuzz_target!(|input: &[u8]| {
    let book = in_proportion(input, || read_json::<BrokerMap>(input)).map(NodeMap::restore);
    let mut book = book.ok().and_then(Result::ok).unwrap_or_default();
    check(&book);
    // Each line is one registration.
    for line in input.split(|byte| *byte == b'\n') {
        let Ok(broker) = read_json::<BrokerEntry>(line) else {
            continue;
        };
        let peer = broker.peer.clone();
        let version = book.map().version;
        if let Ok(is_new) = book.register(broker) {
            assert!(book.map().version > version || !is_new || version == u64::MAX);
            assert!(book.map().brokers.iter().any(|known| known.peer == peer));
            check(&book);
        }
    }
});

fn check(book: &NodeMap) {
    let written = serde_json::to_vec_pretty(book.map()).unwrap();
    let read = read_json::<BrokerMap>(&written).unwrap();
    assert_eq!(NodeMap::restore(read).as_ref(), Ok(book));
}
