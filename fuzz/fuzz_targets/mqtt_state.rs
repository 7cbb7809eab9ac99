//! Fuzzes the records, requests and replies of MQTT's coordinator. Accepted input must round-trip, and a record must load.

#![no_main]

use hark_fuzz::{begin_with, golden_samples, in_proportion};
use libfuzzer_sys::fuzz_target;
use mqtt::coordinator::{Reply, Request, SessionTable, StateRecord};
use mqtt::presence::{Annotation, ConnectionInfo};

const SAMPLES: &str = include_str!("../../crates/machines/mqtt/tests/golden/state.txt");
const PRESENCE: &str = include_str!("../../crates/machines/mqtt/tests/golden/presence.txt");

begin_with!(|| [golden_samples(SAMPLES), golden_samples(PRESENCE)].concat());

fuzz_target!(|input: &[u8]| {
    if let Ok(record) = in_proportion(input, || StateRecord::decode(input)) {
        assert_eq!(record.encode(), input);
        load(record);
    }
    if let Ok(request) = in_proportion(input, || Request::decode(input)) {
        assert_eq!(request.encode(), input);
    }
    if let Ok(reply) = in_proportion(input, || Reply::decode(input)) {
        assert_eq!(reply.encode(), input);
    }
    if let Ok(annotation) = in_proportion(input, || Annotation::decode(input)) {
        assert_eq!(annotation.encode(), input);
    }
    if let Ok(info) = in_proportion(input, || ConnectionInfo::decode(input)) {
        assert_eq!(info.encode(), input);
    }
});

/// Applies a record after the sample of a whole session, and then ends all sessions.
fn load(record: StateRecord) {
    let mut table = SessionTable::default();
    let first = SAMPLES.lines().next().unwrap();
    table.apply(StateRecord::decode(&golden_samples(first)[0]).unwrap());
    table.apply(record);
    for client in Vec::from_iter(table.sessions(None).map(|it| it.0.clone())) {
        table.apply(StateRecord::Ended(client));
    }
    assert_eq!((table.bytes(), table.owners().count()), (0, 0));
}
