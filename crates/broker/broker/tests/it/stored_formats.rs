//! The bytes that services store keep their meaning.

use broker_schedule::entry::Entry;
use broker_transactions::{decode_receipts, encode_receipts};

#[test]
fn scheduled_messages_stay_readable() {
    test_support::check_golden("scheduled", |_, bytes| {
        for cut in 0..bytes.len() {
            assert!(Entry::decode(&bytes[..cut]).is_err());
        }
        let entry = Entry::decode(&bytes).unwrap();
        (entry.encode(), format!("{entry:?}"))
    });
}

#[test]
fn the_receipts_of_transactions_stay_readable() {
    test_support::check_golden("receipts", |kind, bytes| {
        let receipts = decode_receipts(&bytes).unwrap();
        let described = receipts.iter().map(|it| {
            (
                it.partition.0,
                it.offset.get(),
                it.timestamp.as_millis(),
                it.leader_epoch.0,
                it.copies,
                it.nodes.to_vec(),
            )
        });
        // The older form is only read.
        let written = match kind {
            "with_nodes" => encode_receipts(&receipts),
            _ => bytes,
        };
        (written, format!("{:?}", Vec::from_iter(described)))
    });
}
