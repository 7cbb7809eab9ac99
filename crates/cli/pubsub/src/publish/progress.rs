//! Which lines are safe, and the file that says so.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use hark_client::batcher::ClosedBatch;
use hark_client::ranges::Ranges;
use terminal::exit::{Outcome, While as _};

/// What has become of the input.
#[derive(Debug)]
pub(super) struct Progress {
    /// Lines that were read.
    read: u64,
    /// Whether there are more that were not.
    has_more: bool,
    /// Lines from the first on that are acknowledged without a gap.
    complete: u64,
    /// Acknowledged lines behind a gap.
    ahead: Ranges,
    /// Bytes of the messages of both.
    bytes: u64,
    /// Acknowledged lines that were there already when they were sent again.
    recognised: u64,
    /// Batches that were sent and have no answer yet, by their first line.
    open: BTreeMap<u64, Arc<Ranges>>,
    acks: Option<File>,
}

impl Progress {
    pub(super) fn new(acks_file: Option<&PathBuf>) -> Outcome<Self> {
        let append = |path| File::options().create(true).append(true).open(path);
        let acks = acks_file.map(append).transpose();
        let name = acks_file.map_or_else(String::new, |path| path.display().to_string());
        Ok(Self {
            read: 0,
            has_more: false,
            complete: 0,
            ahead: Ranges::default(),
            bytes: 0,
            recognised: 0,
            open: BTreeMap::new(),
            acks: acks.while_doing(format_args!("open the --acks-file {name}"))?,
        })
    }

    /// This many more lines were read.
    pub(super) const fn read(&mut self, lines: usize) {
        self.read += lines as u64;
    }

    /// The lines that follow will not be read.
    pub(super) const fn leave_rest(&mut self) {
        self.has_more = true;
    }

    /// This batch goes out.
    pub(super) fn send(&mut self, load: &ClosedBatch) {
        self.open
            .insert(load.lines.first(), Arc::clone(&load.lines));
    }

    /// The lines of this batch are known not to be there.
    pub(super) fn withdraw(&mut self, load: &ClosedBatch) {
        self.open.remove(&load.lines.first());
    }

    /// They were there already.
    pub(super) fn recognise(&mut self, load: &ClosedBatch) {
        self.recognised += load.lines.count();
    }

    /// They are safe.
    pub(super) fn acknowledge(&mut self, load: &ClosedBatch) -> Outcome {
        self.withdraw(load);
        self.bytes += load.message_bytes as u64;
        self.ahead.extend(&load.lines);
        let first = self.complete + 1;
        match self.ahead.take_run_at(first) {
            None => Ok(()),
            Some(last) => {
                self.complete = last;
                self.write(first, last)
            }
        }
    }

    /// Nothing more will come: tells the file of the lines behind a gap, too.
    pub(super) fn finish(&mut self) -> Outcome {
        let runs: Vec<_> = self.ahead.runs().collect();
        let mut runs = runs.into_iter();
        runs.try_for_each(|(first, last)| self.write(first, last))
    }

    /// Lines from the first on that are acknowledged without a gap.
    pub(super) const fn complete(&self) -> u64 {
        self.complete
    }

    /// All acknowledged lines.
    pub(super) const fn lines(&self) -> u64 {
        self.complete + self.ahead.count()
    }

    /// Bytes of their messages.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Acknowledged lines that were there already when they were sent again.
    pub(super) const fn recognised(&self) -> u64 {
        self.recognised
    }

    /// Lines that were sent and never had an answer: they are there, or they are not.
    pub(super) fn uncertain(&self) -> Ranges {
        let mut lines = Ranges::default();
        self.open.values().for_each(|batch| lines.extend(batch));
        lines
    }

    /// Lines that were read and are not there.
    pub(super) fn missing(&self) -> Ranges {
        let mut known = self.uncertain();
        known.extend(&self.ahead);
        known.missing_between(self.complete + 1, self.read)
    }

    /// The first line that was not read, if there is one.
    pub(super) fn unread_from(&self) -> Option<u64> {
        self.has_more.then_some(self.read + 1)
    }

    fn write(&mut self, first: u64, last: u64) -> Outcome {
        let Some(file) = &mut self.acks else {
            return Ok(());
        };
        let line = format!("{first} {last}\n");
        file.write_all(line.as_bytes())
            .while_doing("write the acknowledgements")
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::PartitionIndex;

    use super::*;

    fn load(numbers: &[u64]) -> ClosedBatch {
        let mut lines = Ranges::default();
        numbers.iter().for_each(|&number| lines.insert(number));
        ClosedBatch {
            partition: PartitionIndex(0),
            bytes: Bytes::new(),
            lines: Arc::new(lines),
            message_bytes: 10,
        }
    }

    #[test]
    fn the_file_grows_without_gaps_until_the_end() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("acks");
        let mut progress = Progress::new(Some(&path)).unwrap();
        let said = || std::fs::read_to_string(&path).unwrap();
        let mut acknowledge = |numbers: &[u64]| {
            let load = load(numbers);
            progress.send(&load);
            progress.acknowledge(&load).unwrap();
            (progress.complete(), progress.lines())
        };
        assert_eq!(acknowledge(&[2, 4]), (0, 2));
        assert_eq!(said(), "");
        assert_eq!(acknowledge(&[1]), (2, 3));
        assert_eq!(acknowledge(&[5, 7, 8]), (2, 6));
        assert_eq!(said(), "1 2\n");
        progress.finish().unwrap();
        assert_eq!(said(), "1 2\n4 5\n7 8\n");
        assert_eq!((progress.bytes(), progress.uncertain().count()), (30, 0));
    }

    #[test]
    fn every_line_is_safe_uncertain_or_missing() {
        let mut progress = Progress::new(None).unwrap();
        progress.read(12);
        let [safe, later, lost, refused] = [&[1, 2][..], &[5, 8], &[3, 6], &[4, 9]].map(load);
        for load in [&safe, &later, &lost, &refused] {
            progress.send(load);
        }
        progress.acknowledge(&safe).unwrap();
        progress.acknowledge(&later).unwrap();
        progress.withdraw(&refused);
        assert_eq!(progress.lines(), 4);
        assert_eq!(progress.uncertain().to_string(), "3, 6");
        assert_eq!(progress.missing().to_string(), "4, 7, 9-12");
        assert_eq!(progress.unread_from(), None);
        progress.leave_rest();
        assert_eq!(progress.unread_from(), Some(13));
    }
}
