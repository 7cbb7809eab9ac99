//! The merge of a session's copies, as a property of random histories.

use model::Rng;
use mqtt::coordinator::Request;
use mqtt::{
    DeliveryOptions, InFlightPublish, PacketId, PacketIdState, Position, PublishStage,
    SessionCopies, SessionExpiry, SessionHeader, SessionProgress, StoredSession, Subscription,
    Tombstone,
};

use crate::fixtures::{CLIENT, Host, NumberedLinks, connection, owner, subscription, time, topic};
use crate::log::{cursor, link_id};

const SEEDS: u64 = 1_000;
const CONNECTIONS: u64 = 6;
const NOW: i64 = 50;

#[test]
fn merging_is_commutative_associative_and_idempotent() {
    for seed in 0..SEEDS {
        let mut rng = Rng::new(seed);
        let copies = history(&mut rng);
        let [a, b, c] = [(); 3].map(|()| {
            let known = copies.iter().filter(|_| rng.chance(40));
            merge_all(known)
        });
        let merge = |x: &SessionCopies, y: &SessionCopies| x.clone().merged(y.clone());

        assert_eq!(merge(&a, &b), merge(&b, &a), "seed {seed}");
        assert_eq!(
            merge(&merge(&a, &b), &c),
            merge(&a, &merge(&b, &c)),
            "seed {seed}"
        );
        assert_eq!(merge(&a, &a), a, "seed {seed}");
    }
}

#[test]
fn a_coordinator_ends_with_the_same_session_in_any_order_and_after_repeats_and_restarts() {
    let mut unions = 0;
    let mut ends = 0;
    for seed in 0..SEEDS {
        let mut rng = Rng::new(seed);
        let copies = history(&mut rng);
        let expected = merge_all(copies.iter()).session(time(NOW), &NumberedLinks);
        ends += usize::from(expected.is_none());
        unions += usize::from(expected.as_ref().is_some_and(|it| !copies.contains(it)));

        let mut unsent = Vec::from_iter(copies.iter().chain(&copies));
        let mut hub = Host::new(0);
        hub.advance_to(NOW);
        while !unsent.is_empty() {
            let copy = unsent.swap_remove(rng.index(unsent.len()));
            hub.call(Request::Import {
                client: CLIENT.into(),
                session: Box::new(copy.clone()),
                is_known: false,
            });
            if rng.chance(20) {
                hub.restart(owner(0));
            }
        }
        assert_eq!(hub.session(), expected.as_ref(), "seed {seed}");
    }
    assert!(unions > 100 && ends > 100, "{unions} {ends}");
}

#[test]
fn a_session_has_no_subscription_from_before_its_end() {
    for seed in 0..SEEDS {
        let copies = history(&mut Rng::new(seed));
        let merged = merge_all(copies.iter());
        let Some((session, tombstone)) = merged
            .session(time(NOW), &NumberedLinks)
            .zip(merged.tombstone())
        else {
            continue;
        };
        let later = copies.iter().filter(|it| !tombstone.covers(&it.header));
        let filters = Vec::from_iter(later.flat_map(|it| it.subscriptions.keys()));
        let mut kept = session.subscriptions.keys();
        assert!(kept.all(|it| filters.contains(&it)), "seed {seed}");
    }
}

fn merge_all<'a>(copies: impl Iterator<Item = &'a StoredSession>) -> SessionCopies {
    let states = copies.cloned().map(SessionCopies::of);
    states.fold(SessionCopies::default(), SessionCopies::merged)
}

/// Returns the copies and tombstones that a client leaves on nodes that do not know of each other. Each connection starts clean,
/// finds no session, or resumes any earlier one.
fn history(rng: &mut Rng) -> Vec<StoredSession> {
    let mut copies = Vec::<StoredSession>::new();
    let mut tombstones = Vec::new();
    for number in 1..=CONNECTIONS {
        let id = connection(1 + rng.below(3) as u16, number);
        let resumed = rng.pick(&copies).cloned().filter(|_| rng.chance(40));
        let resumed = resumed.map(|it| it.header);
        let header = SessionHeader {
            user: None,
            connection: id,
            // Clocks differ, so two connections may have the same time.
            connected_at: time((number + rng.below(2)) as i64),
            is_resumed: resumed.is_some(),
            lineage: resumed.as_ref().map_or_else(|| id.seed(), |it| it.lineage),
            // A session that is resumed may have been merged.
            lacks_predecessor: rng.chance(80) && resumed.is_none_or(|it| it.lacks_predecessor),
            revision: 0,
            offline_since: Some(time(10)),
            expiry: SessionExpiry(100),
            will: None,
        };

        if rng.chance(15) {
            tombstones.push(Tombstone::of(&header).to_session());
        }
        for revision in 0..=rng.below(2) {
            let header = SessionHeader {
                revision,
                ..header.clone()
            };
            copies.push(session(header, rng));
        }
    }
    copies.append(&mut tombstones);
    copies
}

fn session(header: SessionHeader, rng: &mut Rng) -> StoredSession {
    let mut subscriptions = Vec::new();
    for filter in ["a", "b", "c", "d"] {
        if rng.chance(40) {
            let mut new = Subscription::clone(&subscription(filter, cursor(0, [rng.index(5)])));
            new.options.id = Some(1 + rng.below(3) as u32);
            subscriptions.push((new.filter.clone(), new.into()));
        }
    }

    let offset = 5 + rng.index(10);
    let (partition, open) = cursor(0, [rng.index(offset)]).positions()[0];
    let position = Position {
        link: link_id(0),
        partition,
        offset: open,
    };
    let progress = SessionProgress {
        cursors: vec![(topic(), cursor(0, [offset]))],
        outgoing: vec![InFlightPublish {
            id: PacketId::MIN,
            stage: PublishStage::Published(position, DeliveryOptions::default()),
        }],
        packet_ids: PacketIdState::Unknown,
        ..SessionProgress::default()
    };
    StoredSession {
        header,
        subscriptions: subscriptions.into_iter().collect(),
        progress,
    }
}
