//! Signed batches.

use model::{LeaderEpoch, Offset};
use wire::Batch;
use wire::batch::SIGNATURE_BYTES;

use crate::sample::{small_batch, with_crc};

/// Computes a fake signature, which is a simple checksum of the right length.
fn sign(pieces: [&[u8]; 3]) -> [u8; SIGNATURE_BYTES] {
    let mut sum = [0_u8; SIGNATURE_BYTES];
    for (at, byte) in pieces.concat().iter().enumerate() {
        let place = &mut sum[at % SIGNATURE_BYTES];
        *place = place.wrapping_mul(31).wrapping_add(*byte);
    }
    sum
}

fn is_genuine(batch: &Batch) -> bool {
    let signature = batch.signature().unwrap();
    sign(signature.covered) == *signature.signature
}

#[test]
fn a_signed_batch_has_the_same_records_as_an_unsigned_one() {
    let plain = small_batch().placed_at(Offset::new(70).unwrap(), LeaderEpoch(3));
    let signed = plain.clone().signed_by(sign);
    let read = Batch::parse(signed.bytes().clone()).unwrap();
    assert_eq!(read, signed);
    assert!(is_genuine(&read));
    assert_eq!(read.header().size, plain.header().size + SIGNATURE_BYTES);
    assert_eq!(read.payload(), plain.payload());
    let records = |batch: &Batch| -> Vec<_> {
        let records = batch.records_in(batch.payload());
        records.map(Result::unwrap).collect()
    };
    assert_eq!(records(&read), records(&plain));
    assert_eq!(read.clone().signed_by(|_| panic!("once")), read);
    assert_eq!(read.without_signature(), plain);
    assert_eq!(plain.signature(), None);
}

#[test]
fn any_change_invalidates_the_signature() {
    let signed = small_batch().signed_by(sign);
    for (offset, epoch) in [(9, 0), (0, signed.header().leader_epoch.0 + 1)] {
        let offset = Offset::new(offset).unwrap();
        let epoch = LeaderEpoch(epoch);
        assert!(!is_genuine(&signed.clone().placed_at(offset, epoch)));
    }
    let mut bytes = signed.bytes().to_vec();
    let last = bytes.len() - SIGNATURE_BYTES - 1;
    bytes[last] ^= 1;
    assert!(!is_genuine(&Batch::parse(with_crc(bytes)).unwrap()));
}

#[test]
fn a_batch_without_room_for_its_signature_is_refused() {
    let signed = small_batch().signed_by(sign);
    let mut bytes = signed.bytes()[..wire::batch::HEADER_BYTES + 10].to_vec();
    let length = (bytes.len() - 12) as i32;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    assert!(Batch::parse(with_crc(bytes)).is_err());
}
