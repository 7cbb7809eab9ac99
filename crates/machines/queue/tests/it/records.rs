//! Checks the encodings of records, settings, leases and keys.

use std::time::Duration;

use expect_test::expect;
use proptest::prelude::*;
use proptest::sample::Index;
use queue::{
    KeyHash, Lease, LeaseError, MessageNumber, Record, Request, Settings, ShareGroupConfig,
    Verdict, reread,
};
use wire::codec::DecodeFault;

use crate::host::{Host, cursor};

fn settings() -> impl Strategy<Value = Settings> {
    let delay = || (0..=604_800_000_u64).prop_map(Duration::from_millis);
    let lease = (1_000..=43_200_000_u64).prop_map(Duration::from_millis);
    let failed_topic = proptest::option::of("f[a-z]{0,20}");
    let counts = (1..=u32::MAX, 4..=1_000_000_u32);
    (lease, delay(), delay(), counts, any::<bool>(), failed_topic).prop_map(
        |(lease, retry, retry_max, (max_attempts, max_open), key_order, failed_topic)| Settings {
            lease,
            max_attempts,
            retry,
            retry_max,
            key_order,
            failed_topic: failed_topic.map(|it| it.parse().unwrap()),
            paused: false,
            max_open,
        },
    )
}

fn lease() -> impl Strategy<Value = Lease> {
    (any::<u64>(), any::<u64>(), 1..=u32::MAX).prop_map(|(queue, number, serial)| Lease {
        queue,
        number: MessageNumber(number),
        serial,
    })
}

/// Returns a host whose log has every kind of change.
fn worked(settings: Settings, reason: &str, has_runs: bool) -> Host {
    let mut host = Host::new(settings);
    if has_runs {
        host.call(Request::Share(ShareGroupConfig::default()));
    }
    let keys = [Some("a"), Some("b"), None, None, Some("a")];
    keys.into_iter().for_each(|key| host.publish(key));
    let grants = host.take(4);
    let reason = Some(reason.into());
    let nack = Verdict::Nack {
        delay: None,
        counts: true,
        reason: reason.clone(),
    };
    host.answer(&grants[1..2], Verdict::Reject { reason: None });
    host.call(Request::DiscardFailed { cursor: cursor(9) });
    host.answer(&grants[2..3], nack);
    host.answer(&grants[3..], Verdict::Reject { reason });
    host.call(Request::Snapshot);
    host
}

fn state(host: &Host) -> String {
    let queue = &host.queue;
    let open = Vec::from_iter(queue.messages(MessageNumber(0), None).map(|mut it| {
        // A retry delay is stored in whole milliseconds.
        it.remaining = it
            .remaining
            .map(|it| Duration::from_millis(it.as_millis() as u64));
        it
    }));
    let cursors = (queue.cursor(), queue.failed_cursor());
    format!("{:?} {cursors:?} {open:?}", queue.summary())
}

proptest! {
    #[test]
    fn a_queue_round_trips_through_its_records(settings in settings(), reason in ".{0,20}", has_runs: bool) {
        prop_assert_eq!(&Settings::decode(&settings.encode()).unwrap(), &settings);
        let mut host = worked(settings, &reason, has_runs);
        for bytes in &host.log {
            prop_assert_eq!(&reread(bytes).unwrap(), bytes);
        }
        let before = state(&host);
        // With the snapshot, and then with the deltas alone.
        for _ in 0..2 {
            prop_assert!(host.restart());
            prop_assert_eq!(&state(&host), &before);
            host.log.pop();
        }
    }

    #[test]
    fn a_damaged_record_is_refused_or_loads_without_a_panic(at: Index, byte: u8, has_runs: bool) {
        for mut bytes in worked(Settings::default(), "why", has_runs).log {
            let at = at.index(bytes.len());
            prop_assert!(Record::decode(&bytes[..at]).is_err());
            prop_assert!(Record::decode(&[&bytes[..], &[byte]].concat()).is_err());
            bytes[at] = byte;
            prop_assert!(reread(&bytes).is_none_or(|again| again == bytes));
        }
    }

    #[test]
    fn a_lease_round_trips_and_detects_a_changed_digit(lease in lease(), at: Index, digit in "[0-9a-f]") {
        let text = lease.to_string();
        let fields = format!("{:x}-{:x}-{:x}-", lease.queue, lease.number.0, lease.serial);
        prop_assert!(text.starts_with(&fields) && text.len() <= 64);
        prop_assert_eq!(text.parse(), Ok(lease));
        let mut changed = text.clone();
        let at = at.index(text.len());
        changed.replace_range(at..=at, &digit);
        prop_assert!(changed == text || changed.parse::<Lease>() == Err(LeaseError::Invalid));
    }
}

#[test]
fn malformed_leases_are_refused() {
    let valid = crate::host::lease(3, 1).to_string();
    let undelivered = crate::host::lease(3, 0).to_string();
    let longer = format!("{valid}-0");
    let padded = format!(" {valid}");
    let others = ["", "---", "51-3-1", "51-3-100000001-0", "é-3-1-0"];
    for text in others
        .into_iter()
        .chain([&*undelivered, &*longer, &*padded])
    {
        assert_eq!(text.parse::<Lease>(), Err(LeaseError::Invalid), "{text}");
    }
}

#[test]
fn unknown_versions_and_invalid_settings_are_refused() {
    let fault = Record::decode(&[2]).unwrap_err().fault;
    assert_eq!(fault, DecodeFault::Version("the records of queues", 2));
    let invalid = Settings {
        max_attempts: 0,
        ..Settings::default()
    };
    assert!(Settings::decode(&invalid.encode()).is_err());
}

#[test]
fn keys_that_differ_only_in_padding_have_different_hashes() {
    let keys: [&[u8]; 5] = [b"", b"\0", b"\0\0", b"a", b"\0a"];
    let hashes = sorted::SortedSet::from(keys.map(KeyHash::of));
    assert_eq!(hashes.len(), keys.len());
    expect!["KeyHash(8545764988866062958)"]
        .assert_eq(&format!("{:?}", KeyHash::of(b"customer-1234567")));
}

#[test]
fn released_bytes_keep_their_meaning() {
    test_support::check_golden("records", |kind, bytes| match kind {
        "record" => {
            let it = Record::decode(&bytes).unwrap();
            (it.encode(), format!("{it:?}"))
        }
        "settings" => {
            let it = Settings::decode(&bytes).unwrap();
            (it.encode(), format!("{it:?}"))
        }
        _ => {
            let it: Lease = str::from_utf8(&bytes).unwrap().parse().unwrap();
            (it.to_string().into_bytes(), format!("{it:?}"))
        }
    });
}
