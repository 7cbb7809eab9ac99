use model::PartitionIndex;

use super::*;

const PARTITION: PartitionId = PartitionId {
    topic: TopicId::from_bytes([7; 16]),
    index: PartitionIndex(0),
};

/// A queue, and its running jobs by offset.
#[derive(Default)]
struct Worker {
    queue: JobQueue,
    running: SortedMap<u64, Job>,
}

impl Worker {
    /// Fetches one message of partition 0 for each character. The character is the key, and `-` means no key.
    fn with(keys: &str) -> Self {
        let mut worker = Self::default();
        worker.fetch(0, keys);
        worker
    }

    fn fetch(&mut self, first: u64, keys: &str) -> usize {
        let end = first + keys.len() as u64;
        self.queue.fetch(messages(first, keys), &at(PARTITION, end))
    }

    fn revoke(&mut self) {
        self.queue.fetch(Vec::new(), &Positions::default());
    }

    fn start_by(&mut self, start: impl Fn(&mut JobQueue) -> Option<Job>, count: usize) -> Vec<u64> {
        let jobs = std::iter::from_fn(|| start(&mut self.queue)).take(count);
        let jobs: Vec<_> = jobs.map(|job| (job.message.offset, job)).collect();
        let offsets = jobs.iter().map(|(offset, _)| *offset).collect();
        self.running.extend(jobs);
        offsets
    }

    fn start(&mut self, count: usize) -> Vec<u64> {
        self.start_by(|queue| queue.start(usize::MAX), count)
    }

    fn end(&mut self, offset: u64, end: JobEnd) {
        self.queue.end(self.running.remove(&offset).unwrap(), end);
    }

    fn finish(&mut self, offset: u64) {
        self.end(offset, JobEnd::Done);
    }

    fn commit(&mut self) -> Option<u64> {
        let place = self.queue.to_commit()?;
        self.queue.on_commit(place.clone());
        place.get(PARTITION).map(Offset::get)
    }
}

fn messages(first: u64, keys: &str) -> Vec<(PartitionId, Message)> {
    let message = |(offset, key): (u64, char)| RecordAnswer {
        topic: None,
        partition: 0,
        offset,
        timestamp: 0,
        key: (key != '-').then(|| key.to_string().into()),
        message: None,
        headers: http_api::Headers::default(),
        key_encoding: Encoding::Utf8,
        message_encoding: Encoding::Utf8,
        version: None,
    };
    let messages = (first..).zip(keys.chars()).map(message);
    messages.map(|it| (PARTITION, it)).collect()
}

fn at(partition: PartitionId, next: u64) -> Positions {
    Positions::from_iter([(partition, Offset::new(next).unwrap())])
}

/// Returns a message with the key `a` at offset 0 of another topic, and the position after it.
fn in_other_topic(name: Option<&'static str>) -> (Vec<(PartitionId, Message)>, Positions) {
    let topic = TopicId::from_bytes([8; 16]);
    let (id, mut message) = messages(0, "a").remove(0);
    let id = PartitionId { topic, ..id };
    message.topic = name.map(Into::into);
    (vec![(id, message)], at(id, 1))
}

#[test]
fn topics_share_neither_keys_nor_commits() {
    let mut worker = Worker::with("a");
    let (messages, other) = in_other_topic(Some("other"));
    let both = at(PARTITION, 1).iter().chain(other.iter()).collect();
    worker.queue.fetch(messages, &both);
    assert_eq!(worker.start(1), [0]);
    let second = worker.queue.start(1).unwrap();
    worker.queue.end(second, JobEnd::Done);
    assert_eq!(worker.queue.to_commit(), Some(other));
}

#[test]
fn messages_with_the_same_key_run_one_after_the_other() {
    let mut worker = Worker::with("aab-a-");
    assert_eq!(worker.start(9), [0, 2, 3, 5]);
    worker.finish(2);
    assert!(worker.start(9).is_empty());
    worker.finish(0);
    assert_eq!(worker.start(9), [1]);
    worker.end(1, JobEnd::Unfinished);
    assert!(worker.start(9).is_empty());
}

#[test]
fn a_commit_stops_at_the_first_message_that_is_not_done() {
    let mut worker = Worker::with("---");
    worker.start(3);
    worker.finish(1);
    assert_eq!(worker.commit(), None);
    worker.finish(0);
    assert_eq!([worker.commit(), worker.commit()], [Some(2), None]);
    worker.end(2, JobEnd::Unfinished);
    assert_eq!(worker.commit(), None);
}

#[test]
fn a_revoked_partition_is_finished_up_to_its_last_started_message() {
    let mut worker = Worker::with("aabab");
    assert_eq!(worker.start(9), [0, 2]);
    worker.revoke();
    worker.finish(2);
    assert_eq!(worker.queue.read_from(), Some(at(PARTITION, 3)));
    assert!(worker.start(9).is_empty() && !worker.queue.has_handover_commit());
    worker.finish(0);
    assert_eq!(worker.start(9), [1]);
    worker.finish(1);
    assert!(worker.queue.has_handover_commit());
    assert_eq!(worker.commit(), Some(3));
    assert!(!worker.queue.is_handing_over() && worker.queue.read_from().is_none());
}

#[test]
fn a_revoked_partition_without_started_messages_is_released_at_once() {
    let mut worker = Worker::with("ab");
    worker.revoke();
    assert!(worker.start(9).is_empty() && worker.queue.read_from().is_none());
}

#[test]
fn a_partition_that_comes_back_continues_after_its_running_messages() {
    let mut worker = Worker::with("aaa");
    worker.start(9);
    worker.revoke();
    assert_eq!(worker.fetch(1, "aa"), 2);
    assert!(worker.start(9).is_empty());
    worker.finish(0);
    assert_eq!((worker.commit(), worker.start(9)), (Some(1), vec![1]));
}

#[test]
fn a_shutdown_runs_only_overtaken_messages() {
    for (end, expected) in [
        (JobEnd::Done, &[1][..]),
        (JobEnd::NotStarted, &[0]),
        (JobEnd::Unfinished, &[]),
    ] {
        let mut worker = Worker::with("aabbc");
        assert_eq!(worker.start(2), [0, 2]);
        worker.finish(2);
        worker.end(0, end);
        assert_eq!(worker.start_by(JobQueue::start_overtaken, 9), expected);
    }
}

#[test]
fn a_message_beyond_the_window_is_not_started_early() {
    let mut worker = Worker::with("aab");
    assert_eq!(worker.start_by(|queue| queue.start(1), 9), [0]);
}

#[test]
fn a_lost_membership_neither_repeats_nor_skips_messages() {
    let mut worker = Worker::with("aab-");
    assert_eq!(worker.start(2), [0, 2]);
    worker.finish(0);
    worker.queue.on_rewind(RewindCause::MembershipLost);
    assert_eq!(worker.commit(), None);
    // The response ends before message 1, which has not run.
    assert_eq!(worker.fetch(0, "a"), 0);
    assert_eq!(worker.commit(), Some(1));
    assert_eq!(worker.fetch(1, "ab-"), 2);
    assert_eq!(worker.start(9), [1, 3]);
    // Another member has committed up to 9 in between.
    worker.queue.on_rewind(RewindCause::MembershipLost);
    assert_eq!(worker.fetch(9, "-"), 1);
    worker.finish(1);
    assert_eq!(worker.commit(), None);
    worker.start(1);
    worker.finish(9);
    assert_eq!(worker.commit(), Some(10));
}

#[test]
fn a_job_of_a_deleted_topic_finishes_nothing_in_the_new_one() {
    let mut worker = Worker::with("-");
    let old = worker.queue.start(1).unwrap();
    let (messages, replaced) = in_other_topic(None);
    worker.queue.drop_topics(&[PARTITION.topic].into());
    worker.queue.fetch(messages, &replaced);
    assert_eq!(worker.start(1), [0]);
    worker.queue.end(old, JobEnd::Done);
    assert_eq!(worker.queue.to_commit(), None);
}

#[test]
fn the_position_after_deleted_records_is_committed() {
    let mut worker = Worker::default();
    worker.fetch(5, "");
    assert_eq!([worker.commit(), worker.commit()], [Some(5), None]);
}

#[test]
fn an_unresolved_position_is_not_committed() {
    let mut worker = Worker::default();
    let unknown = Positions::from_iter([(PARTITION, Offset::MAX)]);
    worker.queue.fetch(Vec::new(), &unknown);
    assert_eq!(worker.commit(), None);
    assert_eq!((worker.fetch(8, "-"), worker.commit()), (1, None));
}
