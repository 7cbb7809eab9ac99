//! The encoding of messages between brokers: [`wire::codec`], with limits on strings and lists.
//!
//! Each service encodes its own types. The types of lower crates, such as the API's, are encoded here, because Rust's
//! orphan rule prevents the services from doing so.

mod api_types;
mod classic;
mod compat;
mod errors;
mod queues;
mod reconciling;
mod share_groups;
mod transactions;

use wire::codec::Format;

pub(super) use self::compat::parse_outage;

#[derive(Debug)]
pub struct RpcFormat;

impl Format for RpcFormat {
    const NAME: &str = "the broker's protocol";
    const STRING_BYTES_MAX: usize = 16 * 1024;
    /// The maximum number of items in a list, which is more than any message needs. A decoded item can take forty times
    /// as much memory as its encoding.
    const LIST_MAX: usize = 1 << 20;
    const SORTED_SETS: bool = true;
}

pub type Reader<'a> = wire::codec::Reader<'a, RpcFormat>;
pub type Writer = wire::codec::Writer<RpcFormat>;
