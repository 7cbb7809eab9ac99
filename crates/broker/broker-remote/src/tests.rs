//! Messages between brokers round-trip, and malformed ones are rejected.

mod classic;
mod errors;
mod strategies;
mod survey;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use wire::codec::Fault;

use self::strategies::{request, response};
use super::message::{Request, Response};
use super::reread;

fn change() -> impl Strategy<Value = (Index, u8)> {
    let bit = (0..8).prop_map(|bit| 1_u8 << bit);
    (any::<Index>(), prop_oneof![bit, 1..=u8::MAX])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn requests_round_trip(request in request()) {
        prop_assert_eq!(Request::decode(request.encode()), Ok(request));
    }

    #[test]
    fn responses_round_trip(response in response()) {
        prop_assert_eq!(Response::decode(response.encode()), Ok(response));
    }

    #[test]
    fn truncated_messages_are_rejected(request in request(), response in response(), cut in any::<Index>()) {
        let (request, response) = (request.encode(), response.encode());
        let short = request.slice(..cut.index(request.len()));
        prop_assert!(Request::decode(short).is_err());
        let short = response.slice(..cut.index(response.len()));
        prop_assert!(Response::decode(short).is_err());
    }

    #[test]
    fn trailing_bytes_are_rejected(request in request()) {
        let longer = Bytes::from([&request.encode()[..], &[0]].concat());
        prop_assert_eq!(Request::decode(longer).map_err(|it| it.fault), Err(Fault::TrailingBytes(1)));
    }

    /// Any bytes that decode must encode back to the same bytes.
    #[test]
    fn corrupted_bytes_are_rejected_or_round_trip(request in request(), response in response(), changes in vec(change(), 1..4)) {
        for bytes in [request.encode(), response.encode()] {
            let mut bytes = bytes.to_vec();
            for (at, flipped) in &changes {
                let at = at.index(bytes.len());
                bytes[at] ^= flipped;
            }
            let bytes = Bytes::from(bytes);
            for read in reread(&bytes).into_iter().flatten() {
                prop_assert_eq!(&read, &bytes);
            }
        }
    }

    /// A huge count at any position must not cause a huge allocation.
    #[test]
    fn a_count_takes_no_memory_anywhere(request in request(), response in response(), at in any::<Index>()) {
        for bytes in [request.encode(), response.encode()] {
            let mut bytes = bytes.to_vec();
            let Some(last) = bytes.len().checked_sub(4) else { continue };
            let at = at.index(last + 1);
            bytes[at..at + 4].copy_from_slice(&0x7fff_ffff_u32.to_be_bytes());
            let bytes = Bytes::from(bytes);
            for read in reread(&bytes).into_iter().flatten() {
                prop_assert_eq!(&read, &bytes);
            }
        }
    }

    #[test]
    fn any_bytes_are_harmless(bytes in vec(any::<u8>(), 0..200), tag in 0..16_u8) {
        let versioned = [&[1, tag], &bytes[..]].concat();
        let _ = Response::decode(versioned.into());
        let versioned = [&[1; 9][..], &[tag], &bytes].concat();
        let _ = Request::decode(versioned.into());
        let _ = Request::decode(bytes.into());
    }
}

/// A count larger than the remaining input is rejected.
#[test]
fn a_count_takes_no_memory() {
    let bytes = [&[1, 3][..], &u32::MAX.to_be_bytes()].concat();
    assert_eq!(
        Response::decode(bytes.into()).map_err(|it| it.fault),
        Err(Fault::Truncated)
    );
}

/// A list of many small items would take much more memory than its encoding.
#[test]
fn a_list_is_not_longer_than_any_message_needs() {
    const COUNT: u32 = (1 << 20) + 1;
    let empty = [1, 3]; // The tags of `Err` and `PublishError::Empty`.
    let outcomes = empty.repeat(COUNT as usize);
    let bytes = [&[1, 3][..], &COUNT.to_be_bytes(), &outcomes].concat();
    let refused = Response::decode(bytes.into());
    assert_eq!(refused.map_err(|it| it.fault), Err(Fault::Invalid("list")));
}

#[test]
fn another_version_is_named() {
    let mut bytes = Response::Last(None).encode().to_vec();
    bytes[0] = 9;
    let refused = Response::decode(bytes.into());
    assert_eq!(
        refused.unwrap_err().fault.to_string(),
        "version 9 of the broker's protocol is not known here"
    );
}

#[test]
fn released_bytes_keep_their_meaning() {
    test_support::check_golden("messages", |kind, bytes| {
        let read = match kind {
            "request" => Request::decode(bytes.into()).map(|it| (it.encode(), format!("{it:?}"))),
            _ => Response::decode(bytes.into()).map(|it| (it.encode(), format!("{it:?}"))),
        };
        read.unwrap()
    });
}
