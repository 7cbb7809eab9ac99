//! Mutants in lookups and conditional publishes.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "unconfirmed-lookup-passes-for-current",
        file: "broker/broker-read/src/current.rs",
        find: "confirmed.unwrap_or(Err(Outage::ClusterTimeout))",
        replace: "Ok(())",
        caught_by: &["K1"],
        why: "a replaced leader has a value, and nothing but the catalog tells it that the value is old",
    },
    Mutant {
        name: "condition-ignores-appends-during-its-lookup",
        file: "broker/broker-publish/src/conditional/leader.rs",
        find: "watch.has_changed()",
        replace: "false",
        caught_by: &["K2"],
        why: "the lookup runs without the append lock, so two publishes can both find the version that they expect",
    },
];
