//! Mutants in transactions.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "reads-pass-open-transactions",
        file: "broker/broker-partitions/src/replica/transactions.rs",
        find: "held.map_or(end, |first| first.max(self.start()).min(end))",
        replace: "end",
        caught_by: &["T2", "T3", "T4"],
        why: "readers skip the undecided batches, and never return for them",
    },
    Mutant {
        name: "aborted-ranges-are-not-restored",
        file: "broker/broker-partitions/src/transaction_table.rs",
        find: "self.unsaved.push(range);",
        replace: "",
        caught_by: &["T1", "T3"],
        why: "a snapshot then passes an abort, whose messages appear after a restart",
    },
    Mutant {
        name: "stored-outcomes-are-not-sent-again",
        file: "machines/transactions/src/coordinator.rs",
        find: "self.send_markers(&id);",
        replace: "",
        caught_by: &["T4"],
        why: "a coordinator that fails between its decision and the last marker leaves a transaction hanging",
    },
    Mutant {
        name: "markers-precede-the-decision",
        file: "machines/transactions/src/coordinator.rs",
        find: "self.out.send_after(entry.written, Output::Mark(decision));",
        replace: "self.out.send_after(WriteId(0), Output::Mark(decision));",
        caught_by: &["T2", "T3"],
        why: "it saves a round, but the next coordinator may decide otherwise",
    },
    Mutant {
        name: "a-late-end-fits-any-transaction",
        file: "machines/transactions/src/coordinator/requests.rs",
        find: "serial != Some(state.serial)",
        replace: "false",
        caught_by: &["T1", "T2"],
        why: "the first protocol keeps its epoch, so a delayed request ends the next transaction",
    },
    Mutant {
        name: "a-commit-need-not-continue-the-last",
        file: "broker/broker-groups/src/transaction.rs",
        find: "return Err(GroupError::CommitConflict);",
        replace: "",
        caught_by: &["T3"],
        why: "a member that has lost its partitions writes the same output as their new owner",
    },
];
