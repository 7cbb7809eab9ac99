//! Mutants in the writing, dissemination and reading of gossip topics.

use super::Mutant;

const OWN_LOG: &str = "broker/broker-gossip/src/own_log.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "emptied-node-begins-from-nothing",
        file: OWN_LOG,
        find: "let OwnLogComparison { end, jump } = self.recover_own_log(topic, log).await;",
        replace: "let (end, jump) = (log.synced_end(), None);",
        caught_by: &["G1", "G2", "G4", "G6"],
        why: "Riak kv679: a node that lost its disk assigns the same offsets twice",
    },
    Mutant {
        name: "emptied-node-leaves-its-old-messages-to-others",
        file: OWN_LOG,
        find: "while log.synced_end() < end {",
        replace: "while log.synced_end() < end && false {",
        caught_by: &["G4", "G6"],
        why: "other nodes have the records, so recovering them looks unnecessary",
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
        name: "two-nodes-write-one-log",
        file: "broker/broker-partitions/src/node.rs",
        find: "PartitionIndex(node.slot.0)",
        replace: "PartitionIndex(node.slot.0 / 2)",
        caught_by: &["G1", "G2", "G4", "G5", "G7"],
        why: "Cassandra calls this a duplicate host id",
    },
    Mutant {
        name: "what-the-tree-missed-is-not-asked-for",
        file: "machines/overlay/src/spread/announce.rs",
        find: "if *end <= log.end {",
        replace: "if *end <= log.end || true {",
        caught_by: &["G6"],
        why: "gossip without anti-entropy loses what was sent during a partition",
    },
    Mutant {
        name: "repair-begins-behind-the-first-missing-message",
        file: "broker/broker-gossip/src/serving.rs",
        find: "let from = from.max(start).min(end);",
        replace: "let from = from.saturating_add(2_000).max(start).min(end);",
        caught_by: &["G4", "G6"],
        why: "off by one: the end offset is exclusive",
    },
    Mutant {
        name: "index-keeps-one-winner-for-each-key",
        file: "broker/broker-read/src/keys/hashed.rs",
        find: "None => self.add(entry, range),",
        replace: "None => known.iter_mut().filter(|it| version.outranks(&it.version())).for_each(|it| *it = entry),",
        caught_by: &["N1", "N2"],
        why: "offsets within a log and timestamps across logs look like one order, but are not transitive",
    },
    Mutant {
        name: "reader-keeps-a-value-that-was-backdated",
        file: "broker/broker-read/src/keys/filter.rs",
        find: "return Verdict::Repeat(value);",
        replace: "return Verdict::LeaveOut;",
        caught_by: &["N2"],
        why: "a record that has lost seems to change nothing",
    },
    Mutant {
        name: "retry-is-another-message",
        file: "broker/broker-partitions/src/replica/append.rs",
        find: "if let Some(original) = judged? {",
        replace: "if let Some(original) = judged?.filter(|_| !self.is_origin_log()) {",
        caught_by: &["G2", "G7"],
        why: "the response was lost, but the message was written",
    },
    Mutant {
        name: "start-of-an-epoch-moves-readers-to-the-end",
        file: "broker/broker-read/src/scan.rs",
        find: "_ if !BatchVisibility::Published.includes(&header) => true,",
        replace: "_ if !BatchVisibility::Published.includes(&header) => { self.next = self.end; true }",
        caught_by: &["G7"],
        why: "a log without readable records is skipped",
    },
    Mutant {
        name: "offsets-left-out-are-damage",
        file: "storage/seglog/src/log/read.rs",
        find: "Some(next) if next.begins_epoch() => Source::Later(next),",
        replace: "Some(next) if next.begins_epoch() && false => Source::Later(next),",
        caught_by: &["G6", "G7", "S2"],
        why: "other logs have no gaps, so this one is assumed to have none",
    },
    Mutant {
        name: "two-epochs-in-one-segment",
        file: "storage/seglog/src/log/flush.rs",
        find: "has_room && first.stored.header.base <= end",
        replace: "has_room || first.stored.header.base > end",
        caught_by: &["G4", "G6", "G7", "S2", "G5"],
        why: "a segment is only rolled when it is full",
    },
];
