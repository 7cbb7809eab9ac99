//! Fuzzes the JSON bodies of all routes except publishing. Accepted input must round-trip.

#![no_main]

use door_http::testing::{read_body, read_browse, read_poll};
use hark_fuzz::{begin_with, in_proportion};
use http_api::{
    BrokerMap, CommitRequest, ConfigRequest, CreateTopicRequest, DeleteRecordsRequest, ModeRequest,
    ResetRequest, SubscribeRequest, UnsubscribeRequest,
};
use libfuzzer_sys::fuzz_target;
use serde::Serialize;
use serde::de::DeserializeOwned;

begin_with!(|| {
    let bodies = [
        r#"{"topic":"t","group":"g","consumer":"c","from":"1h","max":10,"timeout_ms":5.0,"auto_commit":true}"#,
        r#"{"name":"t","partitions":3,"rf":2.0,"mode":"gossip","config":{"retention_ms":6e4,"cleanup":"compact","integrity":"link"}}"#,
        r#"{"retention_ms":null,"retention_bytes":1,"segment_bytes":65536,"max_message_bytes":null,"min_isr":1,"cleanup":"delete","partitions":4}"#,
        r#"{"mode":"leader","partitions":2}"#,
        r#"{"partition":0,"before":10}"#,
        r#"{"group":"g","consumer":"c","topics":["t","u"],"session_timeout_ms":10000}"#,
        r#"{"node":3,"topic":"t"}"#,
        r#"{"group":"g","consumer":"c","cursor":"AAAA"}"#,
        r#"{"topic":"t","from":"latest"}"#,
        r#"{"order":"oldest","from":"1h","search":"a","search_in":"key,headers","partition":[0,2],"truncate":9}"#,
        r#"{"version":2,"brokers":[{"id":1,"peer":"a:1","http":"http://a:2"},{"peer":"b:1","http":"http://b:2"}]}"#,
    ];
    bodies.map(|body| body.as_bytes().to_vec()).into()
});

fuzz_target!(|input: &[u8]| {
    check::<CreateTopicRequest>(input);
    check::<ConfigRequest>(input);
    check::<ModeRequest>(input);
    check::<DeleteRecordsRequest>(input);
    check::<SubscribeRequest>(input);
    check::<UnsubscribeRequest>(input);
    check::<CommitRequest>(input);
    check::<ResetRequest>(input);
    check::<BrokerMap>(input);
    in_proportion(input, || read_poll(input));
    in_proportion(input, || read_browse(input));
});

fn check<T: DeserializeOwned + Serialize + PartialEq + std::fmt::Debug>(body: &[u8]) {
    if let Some(read) = in_proportion(body, || read_body::<T>(body)) {
        let again = serde_json::to_vec(&read).unwrap();
        assert_eq!(read_body(&again), Some(read));
    }
}
