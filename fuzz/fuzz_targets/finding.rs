//! Fuzzes the messages for forming and joining a cluster. Accepted input must round-trip.

#![no_main]
#![allow(
    dead_code,
    reason = "these files are a part of the program, which is no library"
)]

#[path = "../../crates/node/node/src/join/messages.rs"]
mod messages;

use catalog::{Addresses, CommandOutcome, Registration};
use control::JoinFailure;
use hark_fuzz::{begin_with, in_proportion};
use http_api::PeerAddress;
use libfuzzer_sys::fuzz_target;
use messages::{
    Candidate, ProbeRequest, ProbeResponse, Stage, decode_join, decode_joined, encode_join,
    encode_joined,
};
use model::{BootId, ClusterId, NodeId, Site, StorageId, Timestamp};

begin_with!(|| {
    let who = Candidate {
        wanted: Some(NodeId(3)),
        storage: StorageId::from_bytes([7; 16]),
    };
    let address: PeerAddress = "node-a:7946".parse().unwrap();
    let answer = ProbeResponse {
        who,
        stage: Stage::Member(ClusterId::from_bytes([9; 16])),
        known: vec![address.clone(), "[::1]:2".parse().unwrap()],
    };
    let registration = Registration {
        id: None,
        site: Site::EVERYWHERE,
        storage: who.storage,
        boot: BootId::from_bytes([8; 16]),
        known_boots: Vec::new(),
        addresses: Addresses::default(),
        rack: None,
        holder_is_alive: false,
        at: Timestamp::default(),
    };
    let valid = [
        ProbeRequest { who, address }.encode(),
        answer.encode(),
        encode_join(registration),
        encode_joined(&Ok(Ok(CommandOutcome::Done))),
        encode_joined(&Err(JoinFailure::NotNow("no leader".to_owned()))),
    ];
    valid.map(Vec::from).into()
});

fuzz_target!(|input: &[u8]| {
    check(input);
    check(&[&[1], input].concat());
});

fn check(bytes: &[u8]) {
    if let Ok(question) = in_proportion(bytes, || ProbeRequest::decode(bytes)) {
        assert_eq!(ProbeRequest::decode(&question.encode()), Ok(question));
    }
    if let Ok(answer) = in_proportion(bytes, || ProbeResponse::decode(bytes)) {
        assert_eq!(ProbeResponse::decode(&answer.encode()), Ok(answer));
    }
    if let Ok(registration) = in_proportion(bytes, || decode_join(bytes)) {
        assert_eq!(encode_join(registration), bytes);
    }
    if let Ok(joined) = in_proportion(bytes, || decode_joined(bytes)) {
        assert_eq!(encode_joined(&joined), bytes);
    }
    if let Ok(Ok(address)) = str::from_utf8(bytes).map(str::parse::<PeerAddress>) {
        assert_eq!(address.to_string().parse(), Ok(address));
    }
}
