//! Mutants in the handling of batches that lie in several origin logs.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "queue-skips-the-copy-that-it-reaches-last",
        file: "broker/broker-groups/src/queues/reader.rs",
        find: "duplicates: DuplicatePolicy::Primary,",
        replace: "duplicates: DuplicatePolicy::FirstReached,",
        caught_by: &["R1"],
        why: "one coordinator skips the second copy and the next one the first, and their progress merges",
    },
    Mutant {
        name: "copy-is-skipped-before-the-other-is-sent",
        file: "broker/broker-read/src/scan/skipping.rs",
        find: "self.topic.has_passed_copy(at, self.received)",
        replace: "self.topic.has_passed_copy(at, self.positions)",
        caught_by: &["R1"],
        why: "a merge by time returns the other copy to its log, and the next read skips that too",
    },
    Mutant {
        name: "ids-of-other-logs-are-not-paired",
        file: "broker/broker-gossip/src/pairing.rs",
        find: "for other in topic.other_logs_with_ids(log) {",
        replace: "for other in topic.other_logs_with_ids(log).into_iter().take(0) {",
        caught_by: &["R2"],
        why: "each node checks an id before it appends, so a second copy looks impossible",
    },
];
