//! Mutants in the choice of the offset at which a partition continues.

use super::Mutant;

const CONTINUITY: &str = "machines/replica/src/continuity.rs";
const SWITCHING: &str = "machines/catalog/src/apply/switching.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "silence-counts-as-not-ahead",
        file: CONTINUITY,
        find: "self.unconfirmed.is_some_and(applies)",
        replace: "self.unconfirmed.is_some_and(applies) && false",
        caught_by: &["O1"],
        why: "a replica that does not answer has not objected",
    },
    Mutant {
        name: "copied-directory-is-trusted",
        file: CONTINUITY,
        find: "self.outdated.is_some_and(applies)",
        replace: "self.outdated.is_some_and(applies) && false",
        caught_by: &["O1"],
        why: "no replica is ahead, but a reader on the node itself was",
    },
    Mutant {
        name: "restart-forgets-a-suspect-boot",
        file: CONTINUITY,
        find: "DirectoryState::Current => {}",
        replace: "DirectoryState::Current => self = Self::default(),",
        caught_by: &["O1"],
        why: "the log was not written in the boot that suspected its directory",
    },
    Mutant {
        name: "one-suspect-boot-jumps-forever",
        file: CONTINUITY,
        find: "log.last_epoch < Some(boot.epoch)",
        replace: "log.last_epoch <= Some(boot.epoch)",
        caught_by: &["O3"],
        why: "off by one: every later restart jumps again",
    },
    Mutant {
        name: "successor-continues-an-unproven-end",
        file: SWITCHING,
        find: "(!end.is_proven).then_some(end.partition)",
        replace: "None::<PartitionIndex>",
        caught_by: &["O1"],
        why: "the absent node has records that no replica has",
    },
    Mutant {
        name: "late-jump-moves-a-start",
        file: SWITCHING,
        find: "self.awaits_start(PartitionId { topic, index })",
        replace: "self.awaits_start(PartitionId { topic, index }) || true",
        caught_by: &["O2"],
        why: "the controller gave up just as the leader reported",
    },
    Mutant {
        name: "successor-starts-before-the-close",
        file: "machines/catalog/src/offsets.rs",
        find: "end => end.map(|end| end.max(start.unwrap_or_default())),",
        replace: "end => end.max(start),",
        caught_by: &["O1", "O2"],
        why: "an unknown end counts as none",
    },
];
