//! The names, subscriptions and health of the cluster's nodes.

pub mod directory;
pub mod watchdog;
