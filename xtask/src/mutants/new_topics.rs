//! Mutants in the creation and merging of provisional topics.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "provisional-logs-are-dropped-like-deleted-ones",
        file: "broker/broker/src/reconcile.rs",
        find: "!self.node.provisional.contains(*id) &&",
        replace: "true &&",
        caught_by: &["G9"],
        why: "a discarded topic is marked as deleted, and deleted topics lose their records",
    },
    Mutant {
        name: "provisional-topics-are-forgotten-at-a-restart",
        file: "broker/broker/src/services.rs",
        find: "node.provisional.put(entry);",
        replace: "drop(entry);",
        caught_by: &["G9"],
        why: "the catalog lists all topics except provisional ones",
    },
];
