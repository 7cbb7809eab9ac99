//! A queue that spreads bursts over its workers.

use std::time::Duration;

use queue::{Request, Settings};

use crate::host::{Host, grants, take};

const TAKE_MAX: usize = 16;

fn with_idle_workers(count: usize) -> Host {
    let mut host = Host::new(Settings::default());
    host.queue.spread_bursts();
    for _ in 0..count {
        host.submit(Request::Take(take(0, TAKE_MAX)));
    }
    host
}

/// Publishes messages, and returns the sizes of the takes that they end.
fn burst(host: &mut Host, count: usize) -> Vec<usize> {
    (0..count).for_each(|_| host.publish(None));
    host.settle();
    let replies = host.replies.drain(..);
    replies.map(|it| grants(it.1.unwrap()).len()).collect()
}

#[test]
fn idle_workers_get_equal_parts_of_a_burst_and_full_takes_of_a_large_one() {
    let rows: [(_, _, &[usize]); 5] = [
        (4, 8, &[2, 2, 2, 2]),
        (4, 5, &[2, 1, 1, 1]),
        (4, 2, &[1, 1]),
        (1, 8, &[8]),
        (4, 500, &[TAKE_MAX; 4]),
    ];
    for (workers, count, expected) in rows {
        assert_eq!(burst(&mut with_idle_workers(workers), count), expected);
    }
}

#[test]
fn workers_between_two_takes_count_but_nothing_waits_for_them() {
    let mut host = with_idle_workers(4);
    assert_eq!(burst(&mut host, 3), [1, 1, 1]);
    assert_eq!(burst(&mut host, 8), [2]);
    let sizes = [(); 5].map(|()| host.take(TAKE_MAX).len());
    assert_eq!(sizes, [2, 1, 1, 1, 1]);
}

#[test]
fn departed_workers_stop_counting_while_another_keeps_taking() {
    let mut host = with_idle_workers(4);
    assert_eq!(burst(&mut host, 4), [1; 4]);
    for _ in 0..20 {
        host.advance(Duration::from_millis(100));
        burst(&mut host, 1);
        host.take(TAKE_MAX);
    }
    burst(&mut host, 8);
    assert_eq!(host.take(TAKE_MAX).len(), 8);
}
