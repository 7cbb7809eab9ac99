//! The Rust client for Hark: an idempotent [`Producer`], a [`Consumer`], a [`GroupConsumer`] and topic administration.
//!
//! ```no_run
#![doc = include_str!("../doc/hello.rs")]
//! # #[tokio::main]
//! # async fn main() -> Result<(), Error> { hello("127.0.0.1:7070").await }
//! ```
//!
//! Start with [`Client::connect`], or with [`Client::builder`] for a login and TLS. The client needs a tokio runtime, and
//! prints nothing.
//!
//! Any node can serve any request, so a failed request moves on to the next node. A request that was not sent, or that
//! the node rejected temporarily, is retried with [`Backoff`]. After a lost response, only idempotent requests are retried.

#![warn(missing_docs)]

mod access;
mod admin;
mod backoff;
pub mod batcher;
mod builder;
mod call_error;
mod client;
pub mod consumer;
mod credentials;
mod error;
mod hedge;
mod liveness;
mod message;
mod overview;
pub mod producer;
mod proxy;
pub mod ranges;
mod request;
mod send;
mod servers;
pub mod sse;
pub mod url;
mod wait_limit;

pub use access::{Access, Login, LoginFile, plain_http};
pub use backoff::Backoff;
pub use builder::ClientBuilder;
pub use bytes::Bytes;
pub use call_error::{CallError, ConnectError, InvalidServer};
pub use client::Client;
pub use consumer::{Consumer, ConsumerBuilder, GroupConsumer, Start};
pub use envelope;
pub use error::Error;
pub use http_api::{
    CleanupName as Cleanup, ConfigRequest as TopicUpdate, CreateTopicRequest as NewTopic,
    GapAnswer as Gap, ModeName as Mode, PartitionAnswer as PartitionDescription, Receipt,
    TopicAnswer as TopicDescription, TopicConfig, TopicSummary,
};
pub use message::{Message, ReceivedMessage};
pub use model::{ErrorCode, Header};
pub use overview::Overview;
pub use producer::{Acks, PendingReceipt, Producer, ProducerBuilder};
pub use proxy::{ProxyError, ProxyErrorKind};
pub use redact::escape;
pub use request::Request;
pub use tls::Identity;
