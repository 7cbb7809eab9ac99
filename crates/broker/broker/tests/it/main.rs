//! Integration tests of the broker, on the real stores and on an in-memory store. They run on [paused
//! time](test_broker), except for `chaos` and `threads`.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod access;
mod ages;
mod any_node;
mod browse;
mod budgets;
mod by_time;
mod calls;
mod chain_appends;
mod chain_reads;
mod chaos;
mod clocks;
mod cluster;
mod compaction;
mod companions;
mod conditions;
mod current_reads;
mod deleted_users;
mod deletions;
mod drained;
mod duplicates;
mod edges;
mod equivalence;
mod fetch;
mod fixtures;
mod gossip;
mod groups;
mod groups_log;
mod growth;
mod idempotence;
mod ids;
mod importing;
mod in_sync;
mod interest;
mod issuers;
mod keys;
mod listeners;
mod lists;
mod load;
mod log_rewrites;
mod memory;
mod multi_topic;
mod names;
mod newest_values;
mod node;
mod offsets;
mod own_timestamps;
mod poll;
mod progress;
mod provisional;
mod publish;
mod publish_remote;
mod publishers;
mod queues;
mod quotas;
mod receipts;
mod reconcile;
mod replication;
mod restarts;
mod scheduled;
mod scram;
mod signing;
mod slow_disk;
mod slow_link;
mod stalls;
mod stats;
mod storage_identity;
mod stored_formats;
mod subscriptions;
mod switching;
mod threads;
mod topics;
mod totals;
mod transactions;
mod versions;
