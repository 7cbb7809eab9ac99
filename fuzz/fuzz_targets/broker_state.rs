//! Fuzzes the encodings of subscriptions, producer state, transactions, their receipts, and scheduled messages.
//! Accepted input must round-trip.

#![no_main]

use broker::testing::{
    reread_coordinator_record, reread_duplicates, reread_producers, reread_subscriptions,
    reread_transactions,
};
use bytes::Bytes;
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;

begin_with!(|| {
    let subscriptions = [&[1][..], &[7; 16], &[1], &[8; 16], &[2]].concat();
    let producers = [&[1][..], &[0; 13], &[3, 1], &[0; 24]].concat();
    let duplicates = [
        &[1, 0, 0, 0, 0, 0, 0, 0, 1][..],
        &[0; 22],
        &[0, 0, 0, 1],
        &[0; 23],
        &[1],
    ]
    .concat();
    vec![subscriptions, producers, duplicates]
});

fuzz_target!(|input: &[u8]| {
    for bytes in [input.to_vec(), [&[1], input].concat()] {
        check(&bytes, reread_subscriptions);
        check(&bytes, reread_producers);
        check(&bytes, reread_duplicates);
        check(&bytes, reread_transactions);
        check(&bytes, reread_coordinator_record);
        check(&bytes, broker::reread_scheduled);
        check(&bytes, reread_receipts);
    }
});

fn reread_receipts(bytes: &[u8]) -> Option<Bytes> {
    Some(broker::encode_receipts(&broker::decode_receipts(bytes)?).into())
}

fn check(bytes: &[u8], reread: fn(&[u8]) -> Option<Bytes>) {
    if let Some(once) = in_proportion(bytes, || reread(bytes)) {
        assert_eq!(reread(&once), Some(once));
    }
}
