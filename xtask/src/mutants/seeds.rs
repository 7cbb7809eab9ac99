//! Shortcuts for the mutants that take long to find.

/// Mutants, and the simulator arguments that caught them last. If those no longer do, for example because a change has
/// shifted the schedule, the full search runs and prints the new ones.
pub(super) const KNOWN: &[(&str, &str)] = &[(
    "new-epoch-fits-whatever-is-missing",
    "gossip --seed 201 --seeds 200",
)];
