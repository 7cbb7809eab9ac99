//! Mutants in replication. Several were bugs in Kafka's protocol, and cite the KIP that fixed them.

use super::Mutant;

const REPLICA: &str = "machines/replica/src/lib.rs";
const HISTORY: &str = "machines/replica/src/history.rs";
const COPIES: &str = "machines/catalog/src/apply/replicas.rs";
const CONFIRM: &str = "broker/broker-read/src/confirm.rs";
const PARTITION: &str = "broker/broker-partitions/src/replica.rs";
const REPLICATION: &str = "broker/broker-partitions/src/replica/replication.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "follower-cuts-at-its-committed-end",
        file: "broker/broker-replication/src/follow.rs",
        find: "self.until_written(&list.all()).await;",
        replace: "self.until_written(&list.all()).await;
        for copy in list.all().iter() {
            let partition = Arc::clone(&copy.replica);
            let any = LeaderEpoch(u32::MAX);
            self.node.try_on_disk(move |store| partition.truncate_diverged(store, partition.leader_epoch(), partition.end(), any)).await?;
        }",
        caught_by: &["L1"],
        why: "KIP-101: the follower's high watermark lags behind the leader's",
    },
    Mutant {
        name: "older-epoch-fits",
        file: HISTORY,
        find: "if follower.end <= end && leader.epoch_before(follower.end)? == epoch {",
        replace: "if follower.end <= end && leader.epoch_before(follower.end)? >= epoch {",
        caught_by: &["L1", "L2", "L3", "V5"],
        why: "KIP-279: after two quick failovers, each log has records that the other lacks",
    },
    Mutant {
        name: "offset-alone-fits",
        file: HISTORY,
        find: "if follower.end <= end && leader.epoch_before(follower.end)? == epoch {",
        replace: "if follower.end <= end {",
        caught_by: &["L1", "L2", "L3", "V5"],
        why: "KIP-320: the log was truncated and has grown since, so the offset exists again",
    },
    Mutant {
        name: "reader-refused-by-a-replaced-leader",
        file: CONFIRM,
        find: "Some((id, epoch, 2..)) if wanted > end && !self.node.is_epoch_now(id, epoch).await => {",
        replace: "Some((id, epoch, 2..)) if wanted > end && !self.node.is_epoch_now(id, epoch).await && false => {",
        caught_by: &["L2"],
        why: "KIP-320: the reader knows a later epoch than the leader that it fetches from",
    },
    Mutant {
        name: "home-leads-though-out-of-sync",
        file: COPIES,
        find: "let preferred_leader = state.preferred_leader().filter(|preferred_leader| state.isr.contains(preferred_leader));",
        replace: "let preferred_leader = state.preferred_leader();",
        caught_by: &["L5"],
        why: "KIP-966: an unclean election loses acknowledged records",
    },
    Mutant {
        name: "acknowledged-by-the-first-that-has-it",
        file: REPLICA,
        find: "if let Some(end) = ends.min() {",
        replace: "if let Some(end) = ends.max() {",
        caught_by: &["L1"],
        why: "with acks=1, acknowledged records are lost with the leader",
    },
    Mutant {
        name: "asked-isr-does-not-count",
        file: REPLICA,
        find: "let counted = term.isr.iter().chain(&term.pending_isr).chain(&term.joining);",
        replace: "let counted = term.isr.iter().chain(&term.joining);",
        caught_by: &["L1"],
        why: "the cluster agrees on the new ISR before the leader learns of it",
    },
    Mutant {
        name: "joins-the-isr-while-it-lacks-records",
        file: REPLICA,
        find: "let has_all = is_in || term.followers.end(*node) >= committed;",
        replace: "let has_all = true;",
        caught_by: &["L1"],
        why: "a follower that lags only slightly is taken to be in sync",
    },
    Mutant {
        name: "serves-before-all-is-committed",
        file: REPLICA,
        find: "term.is_some_and(|term| self.committed >= term.inherited)",
        replace: "term.is_some()",
        caught_by: &["L2", "L3"],
        why: "a new leader does not know yet how far readers of the previous one have read",
    },
    Mutant {
        name: "next-leader-still-resigns",
        file: PARTITION,
        find: "self.role.resigns.store(false, Ordering::Release); }",
        replace: "}",
        caught_by: &["V4"],
        why: "a leader that has transferred its leadership keeps acting as the leader",
    },
    Mutant {
        name: "producers-forgotten-at-failover",
        file: REPLICATION,
        find: "log.producers\n            .record(&header, self.end(), self.context.follows_others);",
        replace: "",
        caught_by: &["L3"],
        why: "only the leader checks sequence numbers, so followers seem not to need them",
    },
    Mutant {
        name: "producers-remembered-after-a-cut",
        file: REPLICATION,
        find: "log.producers.roll_back(bounds.end);",
        replace: "",
        caught_by: &["L1", "L2", "L3"],
        why: "a retry gets the offset of a record that was truncated",
    },
    Mutant {
        name: "publisher-refused-by-a-replaced-leader",
        file: "broker/broker-publish/src/commit_checks.rs",
        find: "if !is_by_content",
        replace: "if is_by_content || !is_by_content",
        caught_by: &["L3"],
        why: "once a bug in Hark: a producer that had moved on got an out-of-order error",
    },
    Mutant {
        name: "restarted-leader-keeps-its-epoch",
        file: "broker/broker-partitions/src/replica/unsynced.rs",
        find: "self.spend_before(UNKNOWN);",
        replace: "",
        caught_by: &["L1", "L2", "L4"],
        why: "a follower may have a batch that the leader had not synced when it crashed",
    },
    Mutant {
        name: "sleeping-follower-has-everything",
        file: "broker/broker-partitions/src/replica/idle.rs",
        find: "self.replica.follower_synced(session.follower, sleeper.end, fetched);",
        replace: "self.replica.follower_synced(session.follower, Offset::MAX, fetched);",
        caught_by: &["L1"],
        why: "a heartbeat confirms only the records that the follower had when it fell asleep",
    },
    Mutant {
        name: "bulk-update-counts-once-it-is-sent",
        file: "broker/broker-replication/src/serve/session.rs",
        find: "entry.part(place, next)",
        replace: "if let (FetchLane::Bulk, FollowerAction::Batches(sent)) = (fetch.lane, &next)
            && let Some(last) = sent.last()
        {
            entry.asked.extent.end = last.next_offset();
            entry.acknowledge(self.signal.follower, self.signal.last_fetch());
        }
        entry.part(place, next)",
        caught_by: &["L1"],
        why: "the small lane's fetches show that the follower is alive, but not that it has stored the large update",
    },
    Mutant {
        name: "group-commits-are-on-one-disk",
        file: "broker/broker-partitions/src/replica/append.rs",
        find: "batch, Acks::All, budget",
        replace: "batch, at.map_or(Acks::Leader, |_| Acks::All), budget",
        caught_by: &["C3"],
        why: "commits are small and frequent, which invites a weaker acknowledgement",
    },
];
