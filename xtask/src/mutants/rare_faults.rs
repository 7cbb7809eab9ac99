//! Mutants that random schedules seldom expose. A script provokes each of them.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "served-from-the-page-cache",
        file: "storage/seglog/src/log/recover.rs",
        find: "match tail.rewrite_last_group(&*self.disk) { \
               Err(StoreError::Full) => { self.release_reserve()",
        replace: "match Ok::<(), StoreError>(()) { \
                  Err(StoreError::Full) => { self.release_reserve()",
        caught_by: &["S2", "S3"],
        why: "after a failed sync, reads return data that the disk does not hold",
    },
    Mutant {
        name: "failed-run-sync-falls-back",
        file: "storage/seglog/src/log/in_place.rs",
        find: "Failure::fatal(\"cannot sync a segment\", error)",
        replace: "{ let _ = error; Failure::Full }",
        caught_by: &["S1", "S2", "S3", "S4"],
        why: "the journal can still take the run",
    },
    Mutant {
        name: "old-extent-applied-again",
        file: "storage/seglog/src/log/recover/tail.rs",
        find: "row.flushed < segment.extent.end",
        replace: "row.flushed != segment.extent.end",
        caught_by: &["S1", "S2", "S3"],
        why: "a checkpoint seems to be older than all groups after it",
    },
    Mutant {
        name: "settings-revive-a-dropped-partition",
        file: "storage/seglog/src/log/recover.rs",
        find: "(None, _) if tail.drops_later(entry.partition, head) =>",
        replace: "(None, change) if !matches!(change, EntryChange::Create(_)) \
                  && tail.drops_later(entry.partition, head) =>",
        caught_by: &["S3"],
        why: "once a bug in Hark: the entry that creates a partition also changes its settings",
    },
    Mutant {
        name: "written-before-the-first-checkpoint",
        file: "storage/seglog/src/log/control.rs",
        find: "Err(AppendError::Full) if self.has_begun() => {}",
        replace: "Err(AppendError::Full) => {}",
        caught_by: &["S2", "S3"],
        why: "the group number that a boot skips looks like a lost group until a checkpoint covers it",
    },
    Mutant {
        name: "epoch-begins-within-the-last-one",
        file: "broker/broker-partitions/src/replica/origin.rs",
        find: "OriginEpoch::after(previous_end.max(elsewhere), now)",
        replace: "OriginEpoch::after(Offset::ZERO, now)",
        caught_by: &["G1", "G4", "G5", "G7"],
        why: "the clock is assumed to have advanced since the last boot",
    },
    Mutant {
        name: "new-epoch-fits-whatever-is-missing",
        file: "broker/broker-partitions/src/replica/origin.rs",
        find: "start.previous_end <= end",
        replace: "(start.previous_end <= end || true)",
        caught_by: &["G4", "G7"],
        why: "a new epoch skips offsets anyway, so a gap looks harmless",
    },
    Mutant {
        name: "cut-off-start-takes-nothing",
        file: "broker/broker-publish/src/lib.rs",
        find: "self.node.registration.check_not_replaced()?",
        replace: "self.node.registration.check()?",
        caught_by: &["G5"],
        why: "a quorum is required where none is needed",
    },
    Mutant {
        name: "late-write-is-acknowledged",
        file: "broker/broker-partitions/src/replica/outcome.rs",
        find: "let moved = (!can_commit).then(|| Self::give_up(&mut outcomes, MOVED));",
        replace: "let moved: Option<DueOutcomes> = None;",
        caught_by: &["L1", "L2"],
        why: "once a bug in Hark: the next leader had committed another record at that offset",
    },
    Mutant {
        name: "truncated-for-an-earlier-leader",
        file: "broker/broker-partitions/src/replica/replication.rs",
        find: "if log.leads || self.leader_epoch() != leader_epoch {",
        replace: "if log.leads {",
        caught_by: &["L1", "L2"],
        why: "once a bug in Hark: the next leader had counted on the truncated records",
    },
    Mutant {
        name: "resent-batch-loses-its-producer-id",
        file: "broker/broker-publish/src/forward.rs",
        find: "retried = self.take_over(topic, partition, as_sent, options).await;",
        replace: "retried = self.take_over(topic, partition, batch, options).await;",
        caught_by: &["L3"],
        why: "once a bug in Hark: a replica with the first attempt was elected later",
    },
    Mutant {
        name: "follower-learns-uncommitted-batches",
        file: "broker/broker-partitions/src/replica/replication.rs",
        find: "let end = committed.max(log.next);",
        replace: "let end = Offset::MAX;",
        caught_by: &["L1", "L2"],
        why: "once a bug in Hark: a retry got the offset that an earlier leader had given it",
    },
];
