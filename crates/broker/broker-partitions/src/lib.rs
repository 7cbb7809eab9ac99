//! The partitions on one node: replicas, their store, and the state that all services share.
//!
//! A `topic` has partitions, and a `partition` may have a `replica` on this node. `node` holds the store, the cluster,
//! the clock and the memory budget. `topic/mode.rs` defines what the mode of an open topic means; a replica only knows
//! whether it is an origin log.
//!
//! # Quotas
//! `node/tenants.rs` has a `Tenant` for each user, and tracks which tenant the current request belongs to.
//! `door/tenants.rs` counts connections, and the machines count their own objects. `listener/pacing.rs` and
//! `door-kafka/throttle.rs` apply the rates. `memory/pool.rs` shares the memory for requests and responses, and
//! `broker-topics/budgets.rs` admits new topics. See `docs/decisions/2027-01-02-quotas.md`.

pub mod address;
pub mod ages;
pub mod blocking;
pub mod log_reader;
pub mod metadata;
pub mod node;
pub mod partition;
pub mod replica;
pub mod revision;
pub mod standalone;
pub mod storage_identity;
pub mod stored;
pub mod tasks;
pub mod topic;
pub mod transaction_table;
pub mod waiters;
pub mod writes;
