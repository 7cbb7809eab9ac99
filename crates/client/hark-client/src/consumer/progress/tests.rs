use model::PartitionIndex;

use super::*;

const PARTITION: PartitionId = PartitionId {
    topic: TopicId::from_bytes([7; 16]),
    index: PartitionIndex(0),
};

fn place(next: u64) -> Positions {
    Positions::from_iter([(PARTITION, Offset::new(next).unwrap())])
}

/// Simulates a reader that takes each burst after the given milliseconds, and returns the resulting burst sizes.
fn bursts(times: &[u64]) -> (Progress, Instant, Vec<usize>) {
    let mut progress = Progress::new();
    let mut now = Instant::now();
    progress.fetch(place(100), None, &SortedSet::new());
    let mut at = 0;
    let sizes = times.iter().map(|time| {
        at += 1;
        progress.offer(place(at), now);
        now += Duration::from_millis(*time);
        progress.taken(now);
        progress.burst()
    });
    let sizes = sizes.collect();
    (progress, now, sizes)
}

#[test]
fn a_burst_can_be_committed_only_once_the_next_is_taken() {
    let (mut progress, _, _) = bursts(&[0]);
    assert_eq!(progress.uncommitted(), None);
    progress.offer(place(2), Instant::now());
    assert_eq!(progress.uncommitted(), None, "it is only offered");
    progress.taken(Instant::now());
    assert_eq!(progress.uncommitted(), Some(&place(1)));
    progress.committed(Some(place(1)));
    assert_eq!(progress.uncommitted(), None);
    progress.finish();
    assert_eq!(progress.uncommitted(), Some(&place(2)));
}

#[test]
fn the_burst_size_doubles_for_a_fast_reader_and_resets_after_a_slow_burst() {
    assert_eq!(bursts(&[0, 1, 1, 1, 20, 1]).2, [1, 2, 4, 8, 1, 2]);
    assert_eq!(bursts(&[1; 30]).2.last(), Some(&BURST_MAX));
}

#[test]
fn the_last_message_of_a_batch_is_a_burst_of_its_own() {
    let (progress, ..) = bursts(&[0, 1, 1]);
    let cases = [(1, 1), (2, 1), (4, 3), (5, 4), (100, 4)];
    for (count, expected) in cases {
        assert_eq!(progress.burst_of(count), expected, "{count}");
    }
}

#[test]
fn the_last_burst_is_not_committed_until_it_is_finished() {
    let (mut progress, taken, _) = bursts(&[0, 1]);
    progress.committed(Some(place(1)));
    assert_eq!(progress.processing_since(), Some(taken));
    assert_eq!(progress.uncommitted(), None);
    progress.finish();
    assert_eq!(
        (progress.processing_since(), progress.uncommitted()),
        (None, Some(&place(2)))
    );
}

/// Returns the state after one of five fetched records was taken and its partition was revoked.
fn revoked() -> Progress {
    let mut progress = Progress::new();
    progress.fetch(place(5), None, &SortedSet::new());
    let mut up_to = progress.last_offered().unwrap();
    progress.advance_past(&mut up_to, PARTITION, 0);
    progress.offer(up_to, Instant::now());
    assert_eq!(progress.read_from(), Some(place(5)));
    progress.taken(Instant::now());
    progress.keep(&SortedSet::new());
    progress.skip_fetched();
    progress
}

#[test]
fn a_revoked_partition_is_kept_until_its_offered_messages_are_committed() {
    let mut progress = revoked();
    assert_eq!(
        (progress.read_from(), progress.uncommitted()),
        (Some(place(1)), None)
    );
    progress.finish();
    assert_eq!(progress.uncommitted(), Some(&place(1)));
    assert!(progress.has_revoked());
    progress.committed(Some(place(1)));
    assert!(!progress.has_revoked() && progress.read_from().is_none_or(|it| it.is_empty()));
    assert_eq!(progress.uncommitted(), None);
}

#[test]
fn an_abandoned_partition_is_released_without_a_commit() {
    let mut progress = revoked();
    progress.abandon_revoked();
    assert!(progress.read_from().is_none_or(|it| it.is_empty()));
    progress.finish();
    assert!(progress.uncommitted().is_none_or(|it| it.is_empty()));
}

#[test]
fn an_obsolete_topic_is_neither_held_nor_committed() {
    let mut progress = revoked();
    progress.fetch(Positions::default(), None, &[PARTITION.topic].into());
    progress.finish();
    assert!(!progress.has_revoked());
    assert!(progress.uncommitted().is_none_or(Positions::is_empty));
}
