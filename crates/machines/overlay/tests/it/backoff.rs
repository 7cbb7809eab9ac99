//! Pushes to a peer that answers probes, but stores nothing.

use std::sync::Arc;
use std::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::Peer;
use overlay::spread::{Disseminator, Input, Output, PushReply, RecordSource};

const PEER: Peer = Peer(1);
const LOG: PartitionId = PartitionId {
    topic: TopicId::from_bytes([1; 16]),
    index: PartitionIndex(0),
};

/// Runs the machine until its next push, and returns the time that this took.
fn until_push(spread: &mut Disseminator, now: &mut Instant) -> Duration {
    let started = *now;
    loop {
        match spread.poll() {
            Some(Output::Push { .. }) => return now.since(started),
            Some(Output::Probe(peer)) => spread.handle(*now, Input::Heard(peer)),
            Some(_) => {}
            None => {
                assert!(now.since(started) < Duration::from_secs(60), "no push");
                *now = spread.deadline().unwrap().max(*now);
                spread.handle(*now, Input::Tick);
            }
        }
    }
}

fn acknowledge(end: u64) -> Input {
    let answers = vec![PushReply::Has(Offset::new(end).unwrap())];
    Input::Acknowledged { by: PEER, answers }
}

#[test]
fn failed_pushes_back_off_until_one_is_stored() {
    // The connection breaks, or the peer's log does not grow.
    let failures: [fn(u64) -> Input; 2] = [|_| Input::Silent(PEER), acknowledge];
    for failure in failures {
        let timings = crate::spread::options(2, 0).timings;
        let mut spread = Disseminator::new(Peer(0), timings);
        let mut now = Instant::ZERO;
        let topic = LOG.topic;
        let members = Arc::new([Peer(0), PEER].into_iter().collect());
        spread.handle(now, Input::Members { topic, members });
        for stored in 0..2 {
            let written = Input::Stored {
                log: LOG,
                end: Offset::new(stored + 1).unwrap(),
                arrival: RecordSource::Written,
            };
            spread.handle(now, written);
            assert_eq!(until_push(&mut spread, &mut now), Duration::ZERO);
            for sixteenths in [0, 1, 2, 4, 8, 16, 16, 16] {
                spread.handle(now, failure(stored));
                let pause = until_push(&mut spread, &mut now);
                assert_eq!(pause, timings.suspicion * sixteenths / 16);
            }
            spread.handle(now, acknowledge(stored + 1));
        }
    }
}

#[test]
fn two_logs_do_not_bypass_the_backoff_by_taking_turns() {
    let timings = crate::spread::options(2, 0).timings;
    let mut spread = Disseminator::new(Peer(0), timings);
    let mut now = Instant::ZERO;
    let topic = LOG.topic;
    let members = Arc::new([Peer(0), PEER].into_iter().collect());
    spread.handle(now, Input::Members { topic, members });
    // The second log waits behind the push of the first.
    for index in [0, 1].map(PartitionIndex) {
        let written = Input::Stored {
            log: PartitionId { topic, index },
            end: Offset::new(1).unwrap(),
            arrival: RecordSource::Written,
        };
        spread.handle(now, written);
    }
    let mut pause = until_push(&mut spread, &mut now);
    for _ in 0..8 {
        let answers = vec![PushReply::Has(Offset::ZERO); 2];
        spread.handle(now, Input::Acknowledged { by: PEER, answers });
        pause = until_push(&mut spread, &mut now);
    }
    assert_eq!(pause, timings.suspicion);
}

#[test]
fn stuck_peers_with_different_ends_do_not_bypass_the_backoff() {
    let timings = crate::spread::options(2, 0).timings;
    let mut spread = Disseminator::new(Peer(2), timings);
    let mut now = Instant::ZERO;
    let topic = LOG.topic;
    let members = Arc::new((0..3).map(Peer).collect());
    spread.handle(now, Input::Members { topic, members });
    let written = Input::Stored {
        log: LOG,
        end: Offset::new(9).unwrap(),
        arrival: RecordSource::Written,
    };
    spread.handle(now, written);
    let mut pushes = 0;
    while now.since(Instant::ZERO) < timings.suspicion * 10 {
        match spread.poll() {
            Some(Output::Push { to: by, .. }) => {
                pushes += 1;
                assert!(pushes < 100, "at {now:?}");
                let end = if by == PEER { 5 } else { 0 };
                let answers = vec![PushReply::Has(Offset::new(end).unwrap())];
                spread.handle(now, Input::Acknowledged { by, answers });
            }
            Some(Output::Probe(peer)) => spread.handle(now, Input::Heard(peer)),
            Some(_) => {}
            None => {
                now = spread.deadline().unwrap().max(now);
                spread.handle(now, Input::Tick);
            }
        }
    }
    assert!(pushes > 10, "it keeps trying");
}
