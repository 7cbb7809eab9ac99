//! Deterministic simulation of a cluster.
//!
//! There are three tiers. [`pure`] runs only the sans-I/O state machines, at thousands of seeds in seconds. [`whole`]
//! runs the real control plane, including Raft. [`replicas`] runs real brokers on a mock of Raft.
//!
//! Start with `check`, which lists the invariants, and with [`pure::run`] or [`whole::run`], which run one seed.

mod check;
mod clocks;
mod commands;
mod ledger;
mod membership;
pub mod pure;
pub mod replicas;
mod timer;
mod voters;
pub mod whole;

/// Runs a simulation on one thread, with a clock that jumps to the next timer.
fn in_simulated_time<R>(simulation: impl Future<Output = R>) -> R {
    crate::panics::watch();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    #[expect(
        clippy::expect_used,
        reason = "a runtime without I/O needs no resources"
    )]
    runtime.expect("a runtime").block_on(simulation)
}
