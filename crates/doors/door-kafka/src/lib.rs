//! The Kafka door: Apache Kafka's wire protocol in front of the broker. See `docs/kafka.md`.
//!
//! `connection` reads requests and writes their responses in order, `codec` decodes and encodes them, and `apis` has
//! one file for each API of the data path. `door-kafka-admin` has the other APIs. The door only translates, and makes
//! no decisions of its own.
//!
//! ```text
//! listener/shared_port ─► connection/receive ─► codec ─► apis ─► broker::Client ─► connection/send
//! ```
//!
//! A change of mode or partitions replaces a topic with a successor, and keeps the old topic as its read-only
//! predecessor. Clients see a topic and its predecessors as one topic. `broker-topics/chain.rs` joins them for
//! `broker-publish/chain.rs`, `broker-read/chain` and `broker-groups/classic`. `broker-topics/routes.rs` chooses the
//! node for each partition, and `brokers.rs` chooses that node's address. See `docs/decisions/2026-12-27-kafka.md` and
//! `docs/decisions/2026-12-31-consumer-protocol.md`.
//!
//! # Share groups
//! 1. `share/session.rs` turns acknowledged offsets into leases.
//! 2. `share/exchange.rs` makes one call to the group's coordinator for each request.
//!    `broker-groups/queues/share/fetch.rs` applies the acknowledgements and leases new records in one write. Each
//!    topic of a share group has a queue of its own.
//! 3. `share/records.rs` joins the stored batches, and builds new ones for records that are leased without the rest of
//!    their batch.
//!
//! See `docs/decisions/2026-12-31-share-groups.md`.

pub mod apis;
mod append_order;
pub mod brokers;
pub mod codec;
mod commits;
mod connection;
pub mod convert;
mod cut_off;
mod encode;
pub mod error;
mod fetch_turn;
pub mod limits;
pub mod membership;
mod nearby;
mod redirects;
mod service;
pub mod session;
pub mod share;
mod throttle;
pub mod transactional;
mod waiting;

pub use apis::ApiTable;
pub use brokers::ConfiguredHosts;
pub use service::{KafkaDoor, KafkaService, Port};
pub use waiting::NotReadyService;
