//! The result of `hark backup`, and its exit code.

use archive::{CopiedTopic, Manifest};
use serde::Serialize;
use sorted::SortedMap;
use terminal::exit::Outcome;
use terminal::output::Out;
use terminal::text::{counted, joined};
use terminal::units::Size;

use super::Run;

#[derive(Debug, Serialize)]
pub(super) struct BackupSummary {
    topics: usize,
    deleted_topics: usize,
    records: u64,
    bytes: u64,
    pub(super) copied_bytes: u64,
    /// The nodes that did not answer. They may hold messages of gossip topics that the backup lacks.
    unreachable_nodes: Vec<u16>,
    /// The ways in which the backup is incomplete or inconsistent.
    pub(super) problems: Vec<String>,
    #[serde(skip)]
    pub(super) is_past_cut: bool,
}

impl Run {
    pub(super) fn summary(&self, manifest: &Manifest) -> BackupSummary {
        let topics = &manifest.topics;
        let unreachable = self.unreachable.borrow();
        if !unreachable.is_empty() {
            self.copier.report(format!(
                "node {} did not answer, and may have gossip messages that the backup lacks",
                joined(unreachable.iter(), " and node ")
            ));
        }
        let is_past_cut = self.copier.is_past_cut.get();
        if is_past_cut {
            self.copier.report("a topic was compacted during each pass, so the backup may have a part of a later transaction; run it again");
        }

        let deleted_topics = topics.iter().filter(|it| it.is_deleted).count();
        let files = topics
            .iter()
            .flat_map(CopiedTopic::files)
            .chain(&manifest.sessions);
        let sizes = SortedMap::from_iter(files.map(|it| (it.name, it.bytes)));

        BackupSummary {
            topics: topics.len() - deleted_topics,
            deleted_topics,
            records: topics.iter().map(CopiedTopic::records).sum(),
            bytes: sizes.values().sum(),
            copied_bytes: self.copier.meter.bytes(),
            unreachable_nodes: unreachable.iter().map(|it| it.0).collect(),
            problems: self.copier.problems.take().into_iter().collect(),
            is_past_cut,
        }
    }
}

impl BackupSummary {
    /// Prints the summary. Fails if the backup has problems.
    pub(super) fn show(&self, out: &mut Out) -> Outcome {
        out.show_text(self, || self.text())?;
        crate::fail_for(&self.problems, out)
    }

    fn text(&self) -> String {
        let deleted = match self.deleted_topics {
            0 => String::new(),
            count => format!(
                " and {} (--prune drops them)",
                counted(count as u64, "deleted topic")
            ),
        };
        format!(
            "the backup has {}{deleted}, with {} in {}; this run copied {}",
            counted(self.topics as u64, "topic"),
            counted(self.records, "record"),
            Size(self.bytes),
            Size(self.copied_bytes)
        )
    }
}
