//! Tracks which input lines are acknowledged, and writes the `--acks-file`.
//!
//! Batches and counters use message numbers. Only the acks file and the reported ranges use line numbers.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use hark_client::batcher::ClosedBatch;
use hark_client::ranges::Ranges;
use sorted::{SortedMap, SortedSet};
use terminal::exit::{FailureContext as _, Outcome};

use super::chunk::{Chunk, LineMap};

#[derive(Debug, Default)]
pub(super) struct Progress {
    map: LineMap,
    /// Whether reading stopped before the end of the input.
    has_more: bool,
    /// The length of the acknowledged prefix of the input, in messages.
    pub complete: u64,
    /// The numbers of the acknowledged messages after the first unacknowledged one.
    ahead: Ranges,
    /// The payload size of all acknowledged lines.
    pub bytes: u64,
    /// The number of lines that the node acknowledged as duplicates of an earlier attempt.
    pub recognised: u64,
    /// The message numbers of each batch that is in flight or has failed with an unknown outcome, keyed by the first of
    /// them.
    open: SortedMap<u64, Arc<Ranges>>,
    acks: Option<File>,
}

impl Progress {
    pub(super) fn new(acks_file: Option<&PathBuf>) -> Outcome<Self> {
        let append = |path| File::options().create(true).append(true).open(path);
        let acks = acks_file.map(append).transpose();
        let name = acks_file.map_or_else(String::new, |path| path.display().to_string());
        Ok(Self {
            acks: acks.while_doing(format_args!("open the --acks-file {name}"))?,
            ..Self::default()
        })
    }

    pub(super) fn read(&mut self, chunk: &Chunk) {
        self.map.add(chunk);
    }

    pub(super) const fn stop_reading(&mut self) {
        self.has_more = true;
    }

    pub(super) fn send(&mut self, batch: &ClosedBatch) {
        self.open
            .insert(batch.lines.first(), Arc::clone(&batch.lines));
    }

    pub(super) fn withdraw(&mut self, batch: &ClosedBatch) {
        self.open.remove(&batch.lines.first());
    }

    pub(super) fn acknowledge(&mut self, batch: &ClosedBatch) -> Outcome {
        self.withdraw(batch);
        self.bytes += batch.message_bytes as u64;
        self.ahead.extend(&batch.lines);
        let first = self.complete + 1;
        match self.ahead.take_run_at(first) {
            None => Ok(()),
            Some(last) => {
                self.complete = last;
                let written = self.write(first, last);
                self.map.forget_before(last);
                written
            }
        }
    }

    /// Writes the acknowledged lines that follow the first unacknowledged one to the acks file. Called once, at the
    /// end.
    pub(super) fn finish(&mut self) -> Outcome {
        let runs: Vec<_> = self.ahead.runs().collect();
        let mut runs = runs.into_iter();
        runs.try_for_each(|(first, last)| self.write(first, last))
    }

    pub(super) const fn lines(&self) -> u64 {
        self.complete + self.ahead.count()
    }

    /// Returns the numbers of the messages that were sent without a conclusive response, and so may or may not be
    /// stored.
    pub(super) fn uncertain(&self) -> Ranges {
        let mut lines = Ranges::default();
        self.open.values().for_each(|batch| lines.extend(batch));
        lines
    }

    /// Returns the numbers of the messages that were read and are certainly not stored.
    pub(super) fn missing(&self) -> Ranges {
        let mut known = self.uncertain();
        known.extend(&self.ahead);
        known.missing_between(self.complete + 1, self.map.messages())
    }

    /// Returns the first unread line, if reading stopped early.
    pub(super) fn unread_from(&self) -> Option<u64> {
        let last = self.map.counted(self.map.messages()).last;
        self.has_more.then_some(last + 1)
    }

    /// Returns the line in which an unacknowledged message starts.
    pub(super) fn line_of(&self, message: u64) -> u64 {
        self.map.lines(message).first
    }

    /// Describes the input lines of a batch, for an error message.
    pub(super) fn described(&self, batch: &ClosedBatch) -> String {
        let messages = batch.lines.runs().flat_map(|(first, last)| first..=last);
        // Several values of multi-line JSON may start in the same line.
        let distinct = SortedSet::from_iter(messages.map(|message| self.line_of(message)));
        let mut lines = Ranges::default();
        distinct.into_iter().for_each(|line| lines.insert(line));
        lines.described()
    }

    /// Converts the numbers of unacknowledged messages to line numbers.
    pub(super) fn in_lines(&self, messages: &Ranges) -> Ranges {
        let mut lines = Ranges::default();
        for (first, last) in messages.runs() {
            lines.insert_run(self.map.counted(first).first, self.map.counted(last).last);
        }
        lines
    }

    /// Appends the lines of a range of messages to the acks file. The range includes skipped lines before the messages,
    /// so that those lines leave no gaps.
    fn write(&mut self, first: u64, last: u64) -> Outcome {
        let Some(file) = &mut self.acks else {
            return Ok(());
        };
        let before = self.map.counted(first - 1);
        let last = self.map.counted(last);
        let line = format!("{} {}\n", before.last + 1, last.last);
        file.write_all(line.as_bytes())
            .while_doing("write the acknowledgements")
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{PartitionIndex, Record};

    use super::*;
    use crate::publish::chunk::LineSpan;

    fn batch(numbers: &[u64]) -> ClosedBatch {
        let mut lines = Ranges::default();
        numbers.iter().for_each(|&number| lines.insert(number));
        ClosedBatch {
            has_id: false,
            partition: PartitionIndex(0),
            bytes: Bytes::new(),
            lines: Arc::new(lines),
            message_bytes: 10,
        }
    }

    #[test]
    fn lines_acknowledged_out_of_order_reach_the_ack_file_when_the_run_finishes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("acks");
        let mut progress = Progress::new(Some(&path)).unwrap();
        let output = || std::fs::read_to_string(&path).unwrap();
        let mut acknowledge = |numbers: &[u64]| {
            let batch = batch(numbers);
            progress.send(&batch);
            progress.acknowledge(&batch).unwrap();
            (progress.complete, progress.lines())
        };
        assert_eq!(acknowledge(&[2, 4]), (0, 2));
        assert_eq!(output(), "");
        assert_eq!(acknowledge(&[1]), (2, 3));
        assert_eq!(acknowledge(&[5, 7, 8]), (2, 6));
        assert_eq!(output(), "1 2\n");
        progress.finish().unwrap();
        assert_eq!(output(), "1 2\n4 5\n7 8\n");
        assert_eq!((progress.bytes, progress.uncertain().count()), (30, 0));
    }

    #[test]
    fn skipped_lines_and_long_rows_keep_the_line_numbers_true() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("acks");
        let mut progress = Progress::new(Some(&path)).unwrap();
        for spans in [[(2, 2), (3, 5), (6, 6)], [(7, 7), (10, 10), (11, 12)]] {
            let mut chunk = Chunk::default();
            for (first, last) in spans {
                chunk.push(Record::default(), LineSpan { first, last });
            }
            progress.read(&chunk);
        }
        for numbers in [&[1, 2][..], &[3], &[5]] {
            progress.acknowledge(&batch(numbers)).unwrap();
        }
        progress.stop_reading();
        progress.finish().unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "1 5\n6 6\n8 10\n");
        assert_eq!(
            progress.in_lines(&progress.missing()).to_string(),
            "7, 11-12"
        );
        assert_eq!(progress.described(&batch(&[6])), "line 11 of the input");
        assert_eq!(progress.unread_from(), Some(13));
    }

    #[test]
    fn the_summary_counts_every_line_as_safe_uncertain_or_missing() {
        let mut progress = Progress::new(None).unwrap();
        progress.read(&vec![Record::default(); 12].into());
        let [safe, later, lost, refused] = [&[1, 2][..], &[5, 8], &[3, 6], &[4, 9]].map(batch);
        for batch in [&safe, &later, &lost, &refused] {
            progress.send(batch);
        }
        progress.acknowledge(&safe).unwrap();
        progress.acknowledge(&later).unwrap();
        progress.withdraw(&refused);
        assert_eq!(progress.lines(), 4);
        assert_eq!(progress.uncertain().to_string(), "3, 6");
        assert_eq!(progress.missing().to_string(), "4, 7, 9-12");
        assert_eq!(progress.unread_from(), None);
        progress.stop_reading();
        assert_eq!(progress.unread_from(), Some(13));
    }
}
