//! The Kafka door: Apache Kafka's wire protocol in front of the broker. See `docs/kafka.md`.
//!
//! `connection` reads requests and writes their responses in order, `codec` decodes and encodes them, and `apis` has one
//! file for each API. The door translates and decides nothing.

mod acl;
mod admin;
mod apis;
mod append_order;
mod assignment;
mod brokers;
mod codec;
mod commits;
mod configs;
mod connection;
mod convert;
mod cut_off;
mod error;
mod fetch_turn;
mod limits;
mod membership;
mod nearby;
mod redirects;
mod service;
mod session;
mod share;
mod transactional;
mod waiting;

#[doc(hidden)]
pub use apis::{decode_request, is_served};
pub use brokers::OwnHost;
pub use service::{KafkaDoor, KafkaService, Port};
pub use waiting::WaitingService;
