//! Fuzzes stored frames, with the raw input and as a forged encrypted batch with a valid checksum, which must not
//! decrypt. Also encrypts the input: it must decrypt only for its own partition.

#![no_main]

use bytes::Bytes;
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use model::{PartitionId, PartitionIndex, Record, Timestamp, TopicId};
use seglog::seal::{ENVELOPE_HEAD_BYTES, ENVELOPE_OVERHEAD_BYTES};
use seglog::{Frame, FrameHead, Sealer};
use wire::{Batch, BatchBuilder};

const KEYS: &str = "1:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const MAGIC_AT: usize = 16;

begin_with!(|| {
    let sealer = Sealer::from_text(KEYS).unwrap();
    let plain = Frame::from(batch(b"a message"));
    let sealed = Frame::store(place(1), batch(b"a message"), Some(&sealer)).unwrap();
    [plain, sealed].map(|frame| frame.bytes().to_vec()).into()
});

fuzz_target!(|input: &[u8]| {
    let sealer = Sealer::from_text(KEYS).unwrap();
    parse(Bytes::copy_from_slice(input), &sealer);
    if let Some(envelope) = envelope(input) {
        parse(envelope, &sealer);
    }
    seal(input, &sealer);
});

fn parse(bytes: Bytes, sealer: &Sealer) {
    let Ok(frame) = in_proportion(&bytes, || Frame::first(&bytes)) else {
        return;
    };
    let head = *frame.head();
    assert_eq!(FrameHead::peek(&bytes), Ok(head));
    assert!(head.base_offset <= head.last_offset);
    assert_eq!(frame.bytes(), &bytes.slice(..head.size));
    assert_eq!(Frame::parse(frame.bytes()).as_ref(), Ok(&frame));
    assert!(frame.clone().batch(place(0), Some(sealer)).is_err());
    assert_eq!(frame.batch(place(0), None).is_ok(), !head.sealed);
}

/// Returns the input with a valid envelope magic, length, key id and checksum, or `None` if it is too short.
fn envelope(input: &[u8]) -> Option<Bytes> {
    let length = u32::try_from(input.len().checked_sub(12)?).ok()?;
    let mut bytes = input.to_vec();
    bytes.get_mut(8..12)?.copy_from_slice(&length.to_be_bytes());
    *bytes.get_mut(MAGIC_AT)? = b'h';
    bytes.get_mut(21..25)?.copy_from_slice(&[0, 0, 0, 1]);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&bytes[..17]), &bytes[21..]);
    bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
    Some(bytes.into())
}

fn seal(message: &[u8], sealer: &Sealer) {
    let batch = batch(message);
    let frame = Frame::store(place(0), batch.clone(), Some(sealer)).unwrap();
    assert_eq!(
        frame.bytes().len(),
        batch.bytes().len() + ENVELOPE_OVERHEAD_BYTES
    );
    assert_eq!(
        FrameHead::peek(&frame.bytes()[..ENVELOPE_HEAD_BYTES]),
        Ok(*frame.head())
    );
    let read = Frame::parse(frame.bytes()).unwrap();
    assert_eq!(read.clone().batch(place(0), Some(sealer)), Ok(batch));
    assert!(read.batch(place(1), Some(sealer)).is_err());
}

fn batch(message: &[u8]) -> Batch {
    let mut builder = BatchBuilder::new(Timestamp::default());
    let record = Record {
        value: Some(Bytes::copy_from_slice(message)),
        ..Record::default()
    };
    builder.push(&record).unwrap();
    builder.build().unwrap()
}

fn place(index: u32) -> PartitionId {
    PartitionId {
        topic: TopicId::from_bytes([7; 16]),
        index: PartitionIndex(index),
    }
}
