//! Messages between brokers keep their bytes and round-trip, and malformed ones are rejected.
//!
//! No test lists the messages. Tags and fields are discovered from the errors of the decoders, so a new service or
//! variant is covered as soon as it has a route.

use std::cell::RefCell;
use std::sync::LazyLock;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{RngAlgorithm, TestRng};
use sorted::{SortedMap, SortedSet};
use wire::codec::{DecodeError, DecodeFault};

use super::ROUTES;
use super::reread::{Codec, REJECTION, reread};

/// The position of the tag in a request, and in a response.
const REQUEST_TAG: usize = 9;
const RESPONSE_TAG: usize = 1;
const TAIL_BYTES: usize = 2048;

#[derive(Debug, Clone)]
struct Message {
    /// The index of its codec in [`codecs`].
    codec: usize,
    bytes: Vec<u8>,
}

/// The golden samples, once for each codec that accepts them. Fails if a codec reads one differently than recorded.
static SAMPLES: LazyLock<Vec<Message>> = LazyLock::new(|| {
    let samples = RefCell::new(Vec::new());
    test_support::check_golden("messages", |kind, bytes| {
        let mut readings = SortedSet::new();
        for (codec, (_, _, decode)) in codecs().enumerate().filter(|(_, it)| it.0 == kind) {
            if let Ok(reading) = decode(&bytes.clone().into()) {
                readings.insert(reading);
                let bytes = bytes.clone();
                samples.borrow_mut().push(Message { codec, bytes });
            }
        }
        assert_eq!(readings.len(), 1, "{kind} {bytes:02x?}: {readings:?}");
        readings.pop_first().unwrap()
    });
    samples.into_inner()
});

/// The pool from which each message takes the letters of its tail. Drawing them one by one would dominate the tests.
static LETTERS: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut rng = TestRng::deterministic_rng(RngAlgorithm::XorShift);
    let letters = (0..32 * TAIL_BYTES).map(|_| b'a' + (rng.next_u32() % 26) as u8);
    letters.collect()
});

/// Returns each codec with its kind of message and the position of its tag.
fn codecs() -> impl Iterator<Item = (&'static str, usize, Codec)> {
    let services = ROUTES.iter().flat_map(|route| {
        let [request, response] = route.codecs();
        [
            ("request", REQUEST_TAG, request),
            ("response", RESPONSE_TAG, response),
        ]
    });
    services.chain([("response", RESPONSE_TAG, REJECTION)])
}

impl Message {
    fn decode(&self, bytes: &[u8]) -> Result<Bytes, DecodeError> {
        let (_, _, decode) = codecs().nth(self.codec).unwrap();
        decode(&Bytes::copy_from_slice(bytes)).map(|(again, _)| again)
    }

    /// Returns the enum that rejects `tag` at this position, if any.
    fn enum_without(&self, tag: u8, at: usize) -> Option<&'static str> {
        match self.decode(&[&self.bytes[..at], &[tag]].concat()) {
            Err(DecodeError {
                fault: DecodeFault::Tag(name, _),
                ..
            }) => Some(name),
            _ => None,
        }
    }

    /// Keeps a prefix, and continues it with random fields. Letters are valid as numbers, ids and texts. Where the
    /// decoder expects a tag, a flag or a length instead, its error shows the bytes to draw again.
    fn continued(mut self, cut: Index, mut random: impl FnMut() -> u32) -> Option<Self> {
        let mut bytes = self.bytes[..=cut.index(self.bytes.len())].to_vec();
        let first = random() as usize % (LETTERS.len() - TAIL_BYTES);
        bytes.extend_from_slice(&LETTERS[first..][..TAIL_BYTES]);
        while let Err(DecodeError { at, fault }) = self.decode(&bytes) {
            match fault {
                DecodeFault::TrailingBytes(_) => bytes.truncate(at),
                // The longest field of a fixed size has 16 bytes, so the length before is too large.
                DecodeFault::Truncated if at + 16 < bytes.len() => {
                    bytes[at - 4..at].copy_from_slice(&(random() % 4).to_be_bytes());
                }
                // Most tags are small.
                DecodeFault::Tag(..) => bytes[at - 1] = random() as u8 >> (random() % 8),
                DecodeFault::Invalid("bool") => bytes[at - 1] &= 1,
                DecodeFault::Invalid("name") if bytes[at - 1] == 0 => bytes[at - 1] = 1,
                _ => return None,
            }
        }
        self.bytes = bytes;
        Some(self)
    }
}

fn message() -> impl Strategy<Value = Message> {
    let samples = (select(SAMPLES.as_slice()), any::<Index>());
    samples
        .prop_perturb(|(sample, cut), mut rng| sample.continued(cut, || rng.next_u32()))
        .prop_filter_map("a value is invalid", |message| message)
}

fn change() -> impl Strategy<Value = (Index, u8)> {
    let bit = (0..8).prop_map(|bit| 1_u8 << bit);
    (any::<Index>(), prop_oneof![bit, 1..=u8::MAX])
}

/// Checks that any codec that accepts these bytes encodes the same bytes again.
fn check_canonical(bytes: Vec<u8>) {
    let bytes = Bytes::from(bytes);
    for again in reread(&bytes) {
        assert_eq!(again, bytes);
    }
}

/// Returns the faults that the codecs of responses find in these bytes.
fn faults(bytes: Vec<u8>) -> Vec<DecodeFault> {
    let bytes = Bytes::from(bytes);
    let codecs = codecs().filter(|it| it.0 == "response");
    codecs.map(|it| it.2(&bytes).unwrap_err().fault).collect()
}

#[test]
fn no_two_services_claim_one_tag() {
    for tag in 0..=u8::MAX {
        let owners = ROUTES.iter().filter(|route| route.has_tag(tag));
        assert!(owners.count() <= 1, "tag {tag} has several owners");
    }
}

#[test]
fn no_response_has_the_tag_of_a_rejection() {
    for tag in 0..=2 {
        let faults = faults(vec![1, tag]);
        let owners = faults
            .iter()
            .filter(|it| !matches!(it, DecodeFault::Tag(..)));
        assert_eq!(owners.count(), 1, "tag {tag}");
    }
}

/// The samples were written by earlier releases, and [`SAMPLES`] checks their meaning.
#[test]
fn every_variant_has_a_golden_sample() {
    let mut enums = SortedMap::new();
    let mut sampled = SortedSet::new();
    for sample in SAMPLES.iter() {
        let (_, first_tag, _) = codecs().nth(sample.codec).unwrap();
        for (at, tag) in sample.bytes.iter().enumerate() {
            if let Some(name) = sample.enum_without(u8::MAX, at) {
                // The outermost enums of all services have the same names.
                let key = (name, (at == first_tag).then_some(sample.codec));
                enums.insert(key, (sample, at));
                sampled.insert((key, *tag));
            }
        }
    }
    let outermost = enums.keys().filter(|(_, codec)| codec.is_some());
    assert_eq!(outermost.count(), codecs().count(), "a service has none");
    for (key, (sample, at)) in enums {
        for tag in (0..=u8::MAX).filter(|tag| sample.enum_without(*tag, at).is_none()) {
            assert!(sampled.contains(&(key, tag)), "{key:?} has none for {tag}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn messages_round_trip(message in message()) {
        prop_assert_eq!(message.decode(&message.bytes).unwrap(), message.bytes);
    }

    #[test]
    fn truncated_messages_are_rejected(message in message(), cut in any::<Index>()) {
        prop_assert!(message.decode(&message.bytes[..cut.index(message.bytes.len())]).is_err());
    }

    #[test]
    fn trailing_bytes_are_rejected(message in message()) {
        let decoded = message.decode(&[&message.bytes[..], &[0]].concat());
        prop_assert_eq!(decoded.map_err(|it| it.fault), Err(DecodeFault::TrailingBytes(1)));
    }

    #[test]
    fn corrupted_messages_are_rejected_or_round_trip(mut message in message(), changes in vec(change(), 1..4)) {
        for (at, flipped) in changes {
            *at.get_mut(&mut message.bytes) ^= flipped;
        }
        check_canonical(message.bytes);
    }

    #[test]
    fn a_huge_count_at_any_position_allocates_nothing(mut message in message(), at in any::<Index>()) {
        if let Some(last) = message.bytes.len().checked_sub(4) {
            message.bytes[at.index(last + 1)..][..4].copy_from_slice(&0x7fff_ffff_u32.to_be_bytes());
            check_canonical(message.bytes);
        }
    }

    #[test]
    fn random_bytes_are_rejected_or_round_trip(bytes in vec(any::<u8>(), 0..200), tag in 0..136_u8) {
        check_canonical([&[1; RESPONSE_TAG][..], &[tag], &bytes].concat());
        check_canonical([&[1; REQUEST_TAG][..], &[tag], &bytes].concat());
        check_canonical(bytes);
    }
}

#[test]
fn a_count_beyond_the_input_is_rejected() {
    let bytes = [&[1, 80][..], &u32::MAX.to_be_bytes()].concat();
    assert!(faults(bytes).contains(&DecodeFault::Truncated));
}

/// A list of many small items would take much more memory than its encoding.
#[test]
fn an_overlong_list_is_rejected() {
    const COUNT: u32 = (1 << 20) + 1;
    let empty = [1, 3]; // The tags of `Err` and `PublishError::Empty`.
    let outcomes = empty.repeat(COUNT as usize);
    let bytes = [&[1, 80][..], &COUNT.to_be_bytes(), &outcomes].concat();
    assert!(faults(bytes).contains(&DecodeFault::Invalid("list")));
}

#[test]
fn the_error_for_an_unknown_protocol_version_names_it() {
    for fault in faults(vec![9, 7, 0]) {
        let expected = "version 9 of the broker's protocol is not known here";
        assert_eq!(fault.to_string(), expected);
    }
}
