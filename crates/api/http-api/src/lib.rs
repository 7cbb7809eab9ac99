//! The JSON request and response types of the HTTP API, shared by the HTTP door and its clients.
//!
//! The server rejects unknown request fields; clients should ignore unknown response fields. Times are milliseconds
//! since 1970-01-01 UTC, and sizes are bytes.
//!
//! Keys, messages and header values are bytes inside Hark and strings in JSON. Bytes that are not UTF-8 are sent as
//! base64 (standard alphabet, padded), and marked by a `…_encoding` field or, in headers, by a wrapper object.
//!
//! The doc comments of these types are published as the descriptions in `openapi.json`.

mod access;
mod admin;
mod answers;
mod brokers;
mod browse;
mod cluster;
mod groups;
mod headers;
mod history;
mod import;
mod issuers;
mod json;
mod leases;
mod line_results;
pub mod lists;
mod mqtt;
mod nodes;
mod peer_address;
mod placement;
mod progress;
mod queues;
mod quotas;
mod record_answer;
mod records;
mod scheduled;
#[cfg(feature = "schema")]
pub mod schema;
mod stats;
mod text;
mod topic_list;
mod transactions;
mod unavailable;

pub use access::*;
pub use admin::*;
pub use answers::*;
pub use brokers::*;
pub use browse::*;
pub use cluster::*;
pub use groups::*;
pub use headers::*;
pub use history::*;
pub use import::*;
pub use issuers::*;
pub use json::*;
pub use leases::*;
pub use line_results::*;
pub use lists::{Partitions, TopicTexts, too_many};
pub use model::{STARTS, StartAt, parse_start};
pub use mqtt::*;
pub use nodes::*;
pub use peer_address::{PEER_PORT_DEFAULT, PeerAddress};
pub use placement::*;
pub use progress::*;
pub use queues::*;
pub use quotas::*;
pub use record_answer::*;
pub use records::*;
pub use scheduled::*;
pub use stats::*;
pub use text::{list_text_or_null, owned_text_or_null};
pub use topic_list::*;
pub use transactions::*;
pub use unavailable::*;

/// The request header that stops the node from redirecting a batch after its topic's mode or partition count has
/// changed. The batch fails with `topic_changed` instead.
///
/// It is a header because earlier releases reject unknown query parameters.
pub const NO_REDIRECT_HEADER: &str = "hark-no-redirect";

#[cfg(test)]
mod tests;
