//! The mistakes planted in how partitions are replicated. Several were holes in Kafka's protocol, each with the
//! proposal that closed it.

use super::Mutant;

const REPLICA: &str = "machines/replica/src/lib.rs";
const HISTORY: &str = "machines/replica/src/history.rs";
const COPIES: &str = "machines/catalog/src/apply/copies.rs";
const CONFIRM: &str = "broker/src/read/confirm.rs";
const PARTITION: &str = "broker/src/replica.rs";
const COPY: &str = "broker/src/replica/copying.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "follower-cuts-at-its-committed-end",
        file: "broker/src/replicate/follow.rs",
        find: "self.until_written(copies).await;",
        replace: "self.until_written(copies).await;
        for copy in copies.iter() {
            let partition = Arc::clone(&copy.replica);
            let any = LeaderEpoch(u32::MAX);
            self.node.try_on_disk(move |store| partition.cut(store, partition.end(), any)).await?;
        }",
        caught_by: &["L1"],
        why: "KIP-101: the follower has not heard yet that more is committed",
    },
    Mutant {
        name: "older-epoch-fits",
        file: HISTORY,
        find: "if follower.end <= end && leader.epoch_before(follower.end)? == epoch {",
        replace: "if follower.end <= end && leader.epoch_before(follower.end)? >= epoch {",
        caught_by: &["L1", "L2", "L3"],
        why: "KIP-279: after two quick failovers both logs have records that the other lacks",
    },
    Mutant {
        name: "offset-alone-fits",
        file: HISTORY,
        find: "if follower.end <= end && leader.epoch_before(follower.end)? == epoch {",
        replace: "if follower.end <= end {",
        caught_by: &["L1", "L2", "L3"],
        why: "KIP-320: the log was cut and has grown since, so the offset is there again",
    },
    Mutant {
        name: "reader-refused-by-a-replaced-leader",
        file: CONFIRM,
        find: "Some((id, epoch, 2..)) if wanted > end && !self.node.is_epoch_now(id, epoch).await => {",
        replace: "Some((id, epoch, 2..)) if wanted > end && !self.node.is_epoch_now(id, epoch).await && false => {",
        caught_by: &["L2"],
        why: "KIP-320: the reader knows a later epoch than the leader that it asks",
    },
    Mutant {
        name: "home-leads-though-out-of-sync",
        file: COPIES,
        find: "let home = state.home().filter(|home| state.isr.contains(home));",
        replace: "let home = state.home();",
        caught_by: &["L5"],
        why: "KIP-966: any replica is better than none, until somebody misses a record",
    },
    Mutant {
        name: "acknowledged-by-the-first-that-has-it",
        file: REPLICA,
        find: "if let Some(end) = ends.min() {",
        replace: "if let Some(end) = ends.max() {",
        caught_by: &["L1"],
        why: "acks=1: fast, and gone with the leader",
    },
    Mutant {
        name: "asked-isr-does-not-count",
        file: REPLICA,
        find: "let counted = term.isr.iter().chain(&term.asked).chain(&term.joining);",
        replace: "let counted = term.isr.iter().chain(&term.joining);",
        caught_by: &["L1"],
        why: "the cluster has agreed on the new ISR before the leader hears of it",
    },
    Mutant {
        name: "joins-the-isr-while-it-lacks-records",
        file: REPLICA,
        find: "let has_all = is_in || term.followers.end(*node) >= committed;",
        replace: "let has_all = true;",
        caught_by: &["L1"],
        why: "it keeps up, and lacks only a little",
    },
    Mutant {
        name: "serves-before-all-is-committed",
        file: REPLICA,
        find: "term.is_some_and(|term| self.committed >= term.inherited)",
        replace: "term.is_some()",
        caught_by: &["L2", "L3"],
        why: "the new leader does not know yet what readers of the last one have seen",
    },
    Mutant {
        name: "next-leader-still-resigns",
        file: PARTITION,
        find: "self.role.resigns.store(false, Ordering::Release); }",
        replace: "}",
        caught_by: &["V4"],
        why: "it led before and handed over, and nobody told it that this is past",
    },
    Mutant {
        name: "producers-forgotten-at-failover",
        file: COPY,
        find: "log.producers.record(&header, self.end());",
        replace: "",
        caught_by: &["L3"],
        why: "only the leader judges sequence numbers, so why should a follower keep them",
    },
    Mutant {
        name: "producers-remembered-after-a-cut",
        file: COPY,
        find: "log.producers.roll_back(bounds.end);",
        replace: "",
        caught_by: &["L1", "L2", "L3"],
        why: "a retry is told the offset of a record that is gone",
    },
    Mutant {
        name: "late-write-is-acknowledged",
        file: "broker/src/replica/outcome.rs",
        find: "let moved = (!outcomes.replica.leads()).then(|| Self::give_up(&mut outcomes, MOVED));",
        replace: "let moved: Option<Due> = None;",
        caught_by: &["L1", "L2"],
        why: "made here: the next leader had committed another record at that offset",
    },
    Mutant {
        name: "publisher-refused-by-a-replaced-leader",
        file: "broker/src/publish/stuck.rs",
        find: "if !is_by_content",
        replace: "if is_by_content || !is_by_content",
        caught_by: &["L3"],
        why: "made here: a producer that had moved on was told that its sequence has a gap",
    },
    Mutant {
        name: "group-commits-are-on-one-disk",
        file: "broker/src/groups/log.rs",
        find: "replica.append(store, batch, Acks::All, ())",
        replace: "replica.append(store, batch, Acks::Leader, ())",
        caught_by: &["C3"],
        why: "small and often, so they should be quick",
    },
];
