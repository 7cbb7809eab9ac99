//! Fetching whole batches.

use std::time::Duration;

use broker::{
    BatchesResponse, FetchError, GapReason, PartitionBatches, ReadAllowance, ReadPositions,
    ReadRequest, ReadStart,
};
use model::{PartitionId, PartitionIndex};
use tokio::time::{Instant, timeout};

use crate::calls::Calls as _;
use crate::fixtures::{assert_code, fetch, gap, offset, poll, topic};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    a_fetch_returns_whole_batches,
    a_fetch_waits_for_enough_bytes,
    a_partition_error_ends_a_fetch_without_waiting,
    the_first_batch_may_exceed_the_byte_limit,
    a_cursor_continues_a_batch_read,
);

fn bases(row: &PartitionBatches) -> Vec<u64> {
    let batches = row.batches.as_ref().unwrap();
    batches
        .iter()
        .map(|batch| batch.header().base_offset.get())
        .collect()
}

async fn a_fetch_returns_whole_batches(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    for texts in [["a", "b"], ["c", "d"]] {
        node.send(&name, &texts).await;
    }
    // An offset inside a batch returns the whole batch; the end offset returns nothing.
    let rows = node.fetch(fetch(&name, &[(0, 1), (1, 0)])).await;
    assert_eq!(bases(&rows[0]), [0, 2]);
    assert_eq!((rows[0].start, rows[0].end), (offset(0), offset(4)));
    assert_eq!(bases(&rows[1]), [] as [u64; 0]);
    let rows = node.fetch(fetch(&name, &[(0, 2)])).await;
    assert_eq!(bases(&rows[0]), [2]);
    assert_eq!(node.monitor().counters().delivered.records, 6);
}

async fn a_fetch_waits_for_enough_bytes(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["first"]).await;
    let waiting = node.spawn_fetch(ReadRequest {
        min_bytes: 250,
        ..fetch(&name, &[(0, 0)])
    });
    node.until_waiting(1).await;
    node.send(&name, &["second"]).await;
    node.send(&name, &["third"]).await;
    node.send(&name, &["fourth"]).await;
    let rows = waiting.await.unwrap();
    assert_eq!(bases(&rows[0])[..3], [0, 1, 2]);

    let started = Instant::now();
    let wait = Duration::from_millis(50);
    let idle = ReadRequest {
        wait,
        ..fetch(&name, &[(0, 4)])
    };
    assert_eq!(bases(&node.fetch(idle).await[0]), [] as [u64; 0]);
    assert!(started.elapsed() >= wait);
}

async fn a_partition_error_ends_a_fetch_without_waiting(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["a"]).await;
    let started = Instant::now();
    let patient = ReadRequest {
        wait: Duration::from_secs(60),
        ..fetch(&name, &[(0, 1), (7, 0)])
    };
    let rows = node.fetch(patient.clone()).await;
    assert_code!(rows[1].batches.as_ref(), "unknown_partition");
    let past = ReadRequest {
        positions: ReadPositions::Exact(vec![(PartitionIndex(0), offset(2))]),
        ..patient.clone()
    };
    let rows = node.fetch(past).await;
    assert_code!(rows[0].batches.as_ref(), "offset_out_of_range");
    assert_eq!(rows[0].end, offset(1), "the error comes with the bounds");
    let nothing = ReadRequest {
        positions: ReadPositions::Exact(vec![]),
        ..patient
    };
    assert!(node.fetch(nothing).await.is_empty());
    assert_eq!(started.elapsed(), Duration::ZERO);
}

async fn the_first_batch_may_exceed_the_byte_limit(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    let large = "x".repeat(10_000);
    for partition in [0, 0, 1] {
        node.send_one(&name, partition, &large).await;
    }
    let small = ReadRequest {
        max_bytes: ReadAllowance::new(100),
        ..fetch(&name, &[(0, 0), (1, 0)])
    };
    let rows = node.fetch(small).await;
    assert_eq!((bases(&rows[0]), bases(&rows[1])), (vec![0], vec![]));
    let more = ReadRequest {
        max_bytes: ReadAllowance::new(25_000),
        ..fetch(&name, &[(0, 0), (1, 0)])
    };
    let rows = node.fetch(more).await;
    assert_eq!((bases(&rows[0]), bases(&rows[1])), (vec![0, 1], vec![]));
}

/// A response that has reached `max_bytes` returns at once, even below `min_bytes`.
#[tokio::test(start_paused = true)]
async fn a_full_response_does_not_wait() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let large = "x".repeat(10_000);
    node.send(&name, &[&large]).await;
    node.send(&name, &[&large]).await;
    let started = Instant::now();
    let fetch = ReadRequest {
        min_bytes: 15_000,
        max_bytes: ReadAllowance::new(16_000),
        wait: Duration::from_secs(60),
        ..fetch(&name, &[(0, 0)])
    };
    let rows = node.fetch(fetch).await;
    assert_eq!(bases(&rows[0]), [0]);
    assert_eq!(started.elapsed(), Duration::ZERO);
}

/// A partition that exceeds the byte limit does not keep out the next one, and the fetch does not wait.
#[tokio::test(start_paused = true)]
async fn an_oversized_batch_does_not_block_the_next_partition() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    let large = "x".repeat(10_000);
    for (partition, message) in [(0, &*large), (0, &*large), (1, &large[..1_000])] {
        node.send_one(&name, partition, message).await;
    }
    let started = Instant::now();
    let fetch = ReadRequest {
        min_bytes: 15_000,
        max_bytes: ReadAllowance::new(16_000),
        wait: Duration::from_secs(60),
        ..fetch(&name, &[(0, 0), (1, 0)])
    };
    let rows = node.fetch(fetch).await;
    assert_eq!((bases(&rows[0]), bases(&rows[1])), (vec![0], vec![0]));
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_batch_fails_only_its_partition() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 2).await;
    for partition in [0, 1] {
        node.send_one(&name, partition, "a").await;
    }
    let topic = node.topic(&name).unwrap().id;
    let index = PartitionIndex(0);
    store.engine().damage(PartitionId { topic, index }, 0);
    let rows = node.fetch(fetch(&name, &[(0, 0), (1, 0)])).await;
    let at = offset(0);
    let resume_at = offset(1);
    let damaged = FetchError::Damaged {
        partition: index,
        at,
        resume_at,
    };
    assert_eq!(rows[0].batches.as_ref().unwrap_err(), &damaged);
    assert_eq!(bases(&rows[1]), [0]);
}

fn shown(polled: &BatchesResponse) -> Vec<(u32, u64, Vec<u64>)> {
    let bases = |part: &PartitionBatches| {
        let bases = part
            .batches
            .iter()
            .flatten()
            .map(|batch| batch.header().base_offset.get());
        (part.index.0, part.from.get(), bases.collect())
    };
    let mut shown: Vec<_> = polled.parts.iter().map(bases).collect();
    shown.sort_unstable();
    shown
}

async fn a_cursor_continues_a_batch_read(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a", "b", "c"]).await;
    node.send_one(&name, 1, "A").await;
    let ask = |start| node.batches(poll(&name, start));

    let first = ask(ReadStart::Earliest).await.unwrap();
    assert_eq!(shown(&first), [(0, 0, vec![0]), (1, 0, vec![0])]);
    node.send(&name, &["d"]).await;
    let second = ask(ReadStart::Cursor(first.cursor)).await.unwrap();
    assert_eq!(shown(&second), [(0, 3, vec![3])]);
    let inside = ask(ReadStart::Offset(offset(1))).await.unwrap();
    assert_eq!(shown(&inside), [(0, 1, vec![0, 3])], "a batch comes whole");

    let late = node.batches(poll(&name, ReadStart::Latest));
    let (late, ()) = tokio::join!(late, async {
        node.until_waiting(1).await;
        node.send(&name, &["e"]).await;
    });
    assert_eq!(shown(&late.unwrap()), [(0, 4, vec![4])]);

    // Records deleted since the cursor was issued are reported once, as a gap.
    let index = PartitionIndex(0);
    node.delete_before(&name, index, offset(5)).await;
    node.send(&name, &["f"]).await;
    let after_gap = ask(ReadStart::Cursor(second.cursor)).await.unwrap();
    let gap = gap(index, 4..5, GapReason::Deleted);
    assert_eq!(after_gap.gaps, [gap]);
    let rest = ask(ReadStart::Cursor(after_gap.cursor)).await.unwrap();
    assert_eq!((shown(&rest), rest.gaps.len()), (vec![(0, 5, vec![5])], 0));
}

#[tokio::test(start_paused = true)]
async fn one_read_waits_for_several_topics() {
    let node = Node::new(Engine::Log).await;
    let idle = node.add_topic("idle", 1).await;
    let busy = node.add_topic("busy", 1).await;
    let request =
        |name| ReadRequest::new(name, ReadStart::Earliest.into(), Duration::from_secs(300));
    let requests = [idle, busy.clone(), topic("not-yet")].map(request);
    let read = timeout(Duration::from_secs(60), node.read(requests.into()));
    let (answers, ()) = tokio::join!(read, async {
        node.until_waiting(3).await;
        node.send(&busy, &["a"]).await;
    });
    let answers = answers.unwrap().into_iter().map(|it| shown(&it.unwrap()));
    assert_eq!(
        answers.collect::<Vec<_>>(),
        [vec![], vec![(0, 0, vec![0])], vec![]]
    );
    assert_eq!(node.polls_waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn several_topics_share_the_byte_limit() {
    let node = Node::new(Engine::Log).await;
    let mut requests = Vec::new();
    for name in ["a", "b", "c"] {
        let name = node.add_topic(name, 1).await;
        node.send(&name, &[&"x".repeat(10_000)]).await;
        requests.push(ReadRequest {
            max_bytes: ReadAllowance::new(25_000),
            ..fetch(&name, &[(0, 0)])
        });
    }
    let answers = node.read(requests).await.into_iter();
    assert_eq!(
        answers.flat_map(|it| bases(&it.unwrap().parts[0])).count(),
        2
    );
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_was_read_ahead_does_not_wait_for_the_disk_and_the_next_joins_its_read() {
    const BATCH_BYTES: usize = 300_000;
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    for _ in 0..3 {
        node.send(&name, &[&"x".repeat(BATCH_BYTES)]).await;
    }
    let request = |from| ReadRequest {
        max_bytes: ReadAllowance::new(BATCH_BYTES + 1_000),
        ..fetch(&name, &[(0, from)])
    };
    let before = store.reads();
    node.fetch(request(0)).await;
    tokio::time::sleep(Duration::from_millis(10)).await;
    store.read_gate.close();
    assert_eq!(bases(&node.fetch(request(1)).await[0]), [1]);
    store.read_gate.until_blocked(1).await;
    let last = node.spawn_fetch(request(2));
    tokio::task::yield_now().await;
    store.read_gate.open();
    assert_eq!(bases(&last.await.unwrap()[0]), [2]);
    assert_eq!(store.reads() - before, 3);
}

#[tokio::test(start_paused = true)]
async fn a_poll_that_is_limited_by_bytes_does_not_end_inside_a_large_batch() {
    let (node, _) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    let text = "x".repeat(10_000);
    for _ in 0..4 {
        node.send(&name, &[text.as_str(); 10]).await;
    }
    let request = ReadRequest {
        max_bytes: ReadAllowance::new(250_000),
        ..poll(&name, ReadStart::Earliest).into()
    };
    assert_eq!(node.api().poll(request).await.unwrap().records.len(), 20);
}

#[tokio::test(start_paused = true)]
async fn among_many_readers_a_poll_takes_whole_batches_of_one_partition() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 4).await;
    let text = "x".repeat(20_000);
    for partition in [0, 1, 2, 3].repeat(3) {
        let sent = node.send_to(&name, partition, &[text.as_str(); 10]).await;
        sent.unwrap();
    }
    let request = ReadRequest::from(poll(&name, ReadStart::Earliest));
    let _others = Vec::from_iter((0..100).map(|_| request.max_bytes.reading()));
    let before = store.reads();
    let records = node.api().poll(request).await.unwrap().records;
    assert_eq!((records.len(), store.reads() - before), (20, 1));
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_read_ahead_once_and_a_deletion_still_holds() {
    const BATCH_BYTES: usize = 300_000;
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    for _ in 0..6 {
        node.send(&name, &[&"x".repeat(BATCH_BYTES)]).await;
    }
    let read = async |from| {
        let mut request = fetch(&name, &[(0, from)]);
        request.max_bytes = ReadAllowance::new(BATCH_BYTES + 1_000);
        let row = node.fetch(request).await.remove(0);
        tokio::time::sleep(Duration::from_millis(10)).await;
        row
    };
    let before = store.reads();
    for from in 0..4 {
        assert_eq!(bases(&read(from).await), [from]);
        assert_eq!(store.reads() - before, from as usize + 2);
    }
    node.delete_before(&name, PartitionIndex(0), offset(5))
        .await;
    assert_code!(read(4).await.batches, "offset_out_of_range");
    assert_eq!(bases(&read(5).await), [5]);
}
