//! The JSON shapes of the HTTP API: what clients send and what they are answered.
//!
//! Both sides use them: the door and the command line. Unknown fields of a request are
//! refused; unknown fields of an answer should be passed over by clients. Times are milliseconds
//! since 1970-01-01 UTC, sizes are bytes, offsets are whole numbers.
//!
//! Keys, messages and header values are bytes inside Hark and text in JSON. Bytes that are not UTF-8
//! travel as base64 (standard alphabet, padded) and an `…_encoding` field beside them says so.

mod access;
mod admin;
mod answers;
mod brokers;
mod cluster;
mod groups;
mod headers;
mod json;
pub mod lists;
mod nodes;
mod peer_address;
mod placement;
mod record_answer;
mod records;
mod start;
mod text;
mod unavailable;

pub use access::*;
pub use admin::*;
pub use answers::*;
pub use brokers::*;
pub use cluster::*;
pub use groups::*;
pub use headers::*;
pub use json::*;
pub use lists::{Partitions, too_many};
pub use nodes::*;
pub use peer_address::{PEER_PORT_DEFAULT, PeerAddress};
pub use placement::*;
pub use record_answer::*;
pub use records::*;
pub use start::*;
pub use text::{list_text_or_null, owned_text_or_null};
pub use unavailable::*;

#[cfg(test)]
mod tests;
