use self::Step::*;
use super::*;
use crate::verify::findings::Problem::{Lost, Overlapping, Redelivered, Reordered};

const SERIES: Series = Series {
    writer: 0,
    partition: 0,
};

/// A lease is named by its job's number and a letter, as in `0a`. It lasts 10 seconds. Times are seconds.
#[derive(Clone, Copy)]
enum Step {
    /// A take, with the times of its request and its response.
    Take(&'static str, u64, u64),
    Extend(&'static str, u64, u64),
    /// An ack, with the time of its confirmation.
    Ack(&'static str, u64),
    UnansweredAck(&'static str),
    Nack(&'static str),
    Reject(&'static str),
    /// The queue lists the job as failed, with or without attempts left.
    Failed(&'static str),
    Exhausted(&'static str),
    /// The run ends with this number of published jobs.
    End(u64),
}

#[track_caller]
fn check(key: Option<&str>, steps: &[Step], expected: &[Problem]) {
    let lease = |name: &str| Lease {
        job: JobId {
            series: SERIES,
            number: name[..1].parse().unwrap(),
        },
        key: key.map(str::to_owned),
        text: name.to_owned(),
        duration: Duration::from_secs(10),
    };
    let trip = |sent, received| RoundTrip {
        sent: Duration::from_secs(sent),
        received: Duration::from_secs(received),
    };
    let mut checker = QueueChecker::default();
    let mut found = Vec::new();
    for &step in steps {
        if let Ack(it, _) | UnansweredAck(it) | Nack(it) | Reject(it) = step {
            checker.release(&lease(it));
        }
        match step {
            Take(it, from, to) => found.extend(checker.on_delivery(&lease(it), trip(from, to))),
            Extend(it, from, to) => found.extend(checker.hold(&lease(it), trip(from, to))),
            Ack(it, at) => checker.on_ack_confirmed(lease(it).job, Duration::from_secs(at)),
            UnansweredAck(it) => checker.on_ack_unanswered(lease(it).job),
            Nack(_) => {}
            Reject(it) => checker.on_reject_sent(lease(it).job),
            Failed(it) => assert!(checker.on_failed(lease(it).job, false)),
            Exhausted(it) => assert!(checker.on_failed(lease(it).job, true)),
            End(jobs) => {
                let unfinished = checker.unfinished([(SERIES, jobs)].into_iter());
                found.extend(unfinished.iter().map(|_| Lost));
            }
        }
    }
    assert_eq!(found, expected);
}

const KEY: Option<&str> = Some("key");
const FIRST: Step = Take("0a", 0, 1);

#[test]
fn a_job_must_be_acknowledged_or_fail_with_a_cause() {
    check(None, &[FIRST, Ack("0a", 2), End(1)], &[]);
    check(None, &[FIRST, UnansweredAck("0a"), End(1)], &[]);
    check(None, &[FIRST, Reject("0a"), Failed("0"), End(1)], &[]);
    // Takes whose responses were lost use attempts too.
    check(None, &[Exhausted("0"), End(1)], &[]);
    check(None, &[FIRST, Ack("0a", 2), End(3)], &[Lost, Lost]);
    check(None, &[FIRST, Nack("0a"), End(1)], &[Lost]);
    check(None, &[FIRST, Reject("0a"), End(1)], &[Lost]);
    check(None, &[FIRST, Failed("0"), End(1)], &[Lost]);
}

#[test]
fn only_a_take_that_began_after_a_confirmed_ack_is_a_redelivery() {
    check(
        None,
        &[FIRST, Ack("0a", 3), Take("0b", 4, 5)],
        &[Redelivered],
    );
    check(None, &[FIRST, Ack("0a", 3), Take("0b", 2, 5)], &[]);
    check(None, &[FIRST, UnansweredAck("0a"), Take("0b", 4, 5)], &[]);
}

#[test]
fn a_key_or_a_job_has_one_live_lease() {
    check(KEY, &[FIRST, Take("1a", 2, 3)], &[Overlapping]);
    check(None, &[FIRST, Take("0b", 2, 3)], &[Overlapping]);
    check(None, &[FIRST, Take("1a", 2, 3)], &[]);
    check(KEY, &[FIRST, Nack("0a"), Take("0b", 0, 3)], &[]);
    // The first lease may have expired, counted from its request.
    check(KEY, &[FIRST, Take("0b", 2, 10)], &[]);
    // A delayed response brings a lease that has expired.
    check(KEY, &[Take("0b", 11, 12), Take("0a", 0, 13)], &[]);
    // A late answer does not end the lease of another worker.
    let second = Take("0b", 11, 12);
    check(
        KEY,
        &[FIRST, second, Nack("0a"), Take("0c", 13, 14)],
        &[Overlapping],
    );
}

#[test]
fn a_confirmed_extension_keeps_a_lease_live() {
    let extend = Extend("0a", 8, 9);
    check(KEY, &[FIRST, extend, Take("0b", 11, 12)], &[Overlapping]);
    check(KEY, &[FIRST, extend, Take("0b", 11, 18)], &[]);
    check(
        KEY,
        &[FIRST, Take("0b", 11, 12), Extend("0a", 13, 14)],
        &[Overlapping],
    );
}

#[test]
fn the_jobs_of_a_key_are_delivered_in_order() {
    let later = Take("1a", 20, 21);
    let acked = Ack("1a", 22);
    check(KEY, &[FIRST, Ack("0a", 2), later, acked], &[]);
    check(KEY, &[later, acked, Take("0a", 23, 24)], &[Reordered]);
    check(KEY, &[later, acked, Take("0a", 19, 24)], &[Reordered]);
    check(KEY, &[later, acked, Take("0a", 23, 40)], &[Reordered]);
    check(
        KEY,
        &[FIRST, later, acked, Take("0b", 23, 24)],
        &[Reordered],
    );
    check(None, &[later, acked, Take("0a", 23, 24)], &[]);
    // The earlier job may have failed while its response was delayed.
    check(KEY, &[later, acked, Take("0a", 0, 24)], &[]);
}
