//! The encoding against bytes that were written when its version was introduced.

use bytes::Bytes;

fn reread(kind: &str, bytes: &[u8]) -> Option<Vec<u8>> {
    let readings = archive::reread(&Bytes::copy_from_slice(bytes));
    readings
        .into_iter()
        .find_map(|(read_as, again)| (read_as == kind).then_some(again))
}

#[test]
fn released_bytes_round_trip_and_damaged_ones_are_rejected_or_round_trip() {
    test_support::check_golden("archive", |kind, bytes| {
        for at in 0..bytes.len() {
            assert_eq!(reread(kind, &bytes[..at]), None, "{kind} cut at {at}");
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (at % 8);
            if let Some(again) = reread(kind, &flipped) {
                assert_eq!(reread(kind, &again), Some(again), "{kind} flipped at {at}");
            }
        }
        (reread(kind, &bytes).unwrap(), String::new())
    });
}
