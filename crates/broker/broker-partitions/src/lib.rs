//! The partitions on one node: replicas, their store, and the state that all services share.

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
