//! Mutants in the delivery of delayed messages.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "released-without-its-id",
        file: "broker/broker-schedule/src/release.rs",
        find: "to_publish(&it.message)",
        replace: "it.message.record.clone()",
        caught_by: &["D1", "D4"],
        why: "after a failover, only the id shows that an unfinished release has already published a message",
    },
    Mutant {
        name: "released-by-the-local-clock",
        file: "broker/broker-schedule/src/time.rs",
        find: "self.watchdog.cluster_time().map(|(earliest, _)| earliest)",
        replace: "Some(self.node.clock.wall())",
        caught_by: &["D2"],
        why: "the local clock is right in almost every test, but one that is ahead releases messages early",
    },
];
