//! The Kafka door: Apache Kafka's wire protocol in front of the broker. See `docs/kafka.md`.
//!
//! `connection` reads requests and writes their responses in order, `codec` decodes and encodes them, and `apis` has one
//! file for each API of the data path. `door-kafka-admin` has the other APIs. The door translates and decides nothing.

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
pub use brokers::OwnHost;
pub use service::{KafkaDoor, KafkaService, Port};
pub use waiting::NotReadyService;
