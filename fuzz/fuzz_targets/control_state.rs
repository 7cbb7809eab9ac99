//! Fuzzes the decoders for Raft snapshots, which also arrive from other nodes, and for the stored identity. Accepted
//! input must round-trip.

#![no_main]

use bytes::Bytes;
use catalog::Catalog;
use control::testing::{reread_identity, reread_snapshot};
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;

begin_with!(|| {
    let catalog = Catalog::default().encode();
    let length = u32::try_from(catalog.len()).unwrap().to_be_bytes();
    // Seed snapshots: one without cached responses, and one with a response of each kind.
    let answers = [
        &[0, 0, 0, 2][..],
        &[1; 16],
        &[1],
        &[2; 16],
        &[3; 16],
        &[0, 0, 0, 0, 1, 9],
    ]
    .concat();
    let identity = [
        &[1][..],
        &[7; 16],
        &[1],
        &[8; 24],
        &[0, 1],
        &[9; 24],
        &[0, 1],
        &[5; 16],
    ]
    .concat();
    vec![
        [&[1, 0, 0, 0, 0], &length[..], &catalog].concat(),
        [&[1], &answers[..], &length, &catalog].concat(),
        identity,
    ]
});

fuzz_target!(|input: &[u8]| {
    for bytes in [input.to_vec(), [&[1], input].concat()] {
        let bytes = Bytes::from(bytes);
        check(&bytes, reread_snapshot);
        check(&bytes, reread_identity);
    }
});

fn check(bytes: &Bytes, reread: fn(Bytes) -> Option<Bytes>) {
    if let Some(once) = in_proportion(bytes, || reread(bytes.clone())) {
        assert_eq!(reread(once.clone()), Some(once));
    }
}
