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
mod links;
mod membership;
pub mod pure;
pub mod replicas;
mod timer;
pub mod whole;

fn format_trace<R: std::fmt::Debug>(
    (result, trace): (Result<R, crate::Violation>, String),
) -> String {
    match result {
        Ok(report) => format!("{trace}{report:?}\n"),
        Err(violation) => format!("{trace}{violation}\n"),
    }
}
