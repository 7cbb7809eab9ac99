//! Shortcuts for the mutants that take long to find.

/// Mutants, and the simulator arguments that caught them last. If those no longer do, for example because a change has
/// shifted the schedule, the full search runs and prints the new ones. A mutant that it may miss needs a script in
/// the simulator's `rare_faults` instead.
#[rustfmt::skip]
pub(super) const KNOWN: &[(&str, &str)] = &[
    ("ack-after-a-failed-sync", "chaos --seed 8 --seeds 1"),
    ("failed-sync-tried-again", "chaos --seed 8 --seeds 1"),
    ("readable-before-sync", "chaos --seed 1 --seeds 1"),
    ("damage-cut-as-a-torn-tail", "flip --seed 1 --steps 150 --per-page 4"),
    ("failed-segment-sync-tried-again", "chaos --seed 5 --seeds 1"),
    ("failed-segment-write-passed-over", "chaos --seed 16 --seeds 1"),
    ("refusal-lets-a-later-one-through", "chaos --seed 5 --seeds 1"),
    ("full-disk-for-ever", "chaos --seed 7 --seeds 1"),
    ("full-disk-stops-the-journal", "chaos --seed 1 --seeds 1"),
    ("vote-answered-before-sync", "scripts --seed 1 --seeds 1"),
    ("entries-answered-before-sync", "scripts --seed 1 --seeds 1"),
    ("start-not-written-down-before-it-registers", "scripts --seed 1 --seeds 1"),
    ("fresh-read-from-here", "cluster --seed 1 --seeds 1"),
    ("read-index-without-a-quorum", "cluster --seed 5 --seeds 1"),
    ("proposal-takes-effect-twice", "scripts --seed 1 --seeds 1"),
    ("election-forced-instead-of-handing-over", "cluster --seed 1 --seeds 1"),
    ("deaf-leader-keeps-talking", "scripts --seed 1 --seeds 1"),
    ("followers-vote-at-once", "cluster --seed 10 --seeds 1"),
    ("old-copy-let-in", "pure --seed 57 --seeds 1"),
    ("older-epoch-fits", "replicas --seed 3 --seeds 1"),
    ("offset-alone-fits", "replicas --seed 3 --seeds 1"),
    ("reader-refused-by-a-replaced-leader", "replicas --seed 4 --seeds 1"),
    ("joins-the-isr-while-it-lacks-records", "replicas --seed 3 --seeds 1"),
    ("asked-isr-does-not-count", "replicas --seed 12 --seeds 1"),
    ("next-leader-still-resigns", "replicas --seed 3 --seeds 1"),
    ("producers-remembered-after-a-cut", "replicas --seed 33 --seeds 1"),
    ("publisher-refused-by-a-replaced-leader", "replicas --seed 2 --seeds 1"),
    ("what-the-tree-missed-is-not-asked-for", "gossip --seed 1 --seeds 1"),
    ("late-write-is-acknowledged", "replicas --seed 74 --seeds 1"),
    ("restarted-leader-keeps-its-epoch", "replicas --seed 20 --seeds 1"),
    ("group-commits-are-on-one-disk", "replicas --seed 14 --seeds 1"),
    ("provisional-topics-are-forgotten-at-a-restart", "new-topics --seed 5 --seeds 1"),
    ("aborted-ranges-are-not-restored", "transactions --seed 3 --seeds 1"),
    ("markers-precede-the-decision", "transactions --seed 18 --seeds 1"),
    ("a-guard-leaves-out-the-rules", "access --seed 1 --seeds 1"),
    ("last-attempt-drops-the-message", "queues --seed 6 --seeds 1"),
];
