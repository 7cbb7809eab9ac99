//! The format of messages between brokers: that of [`wire::codec`], with limits on texts and lists.

mod compat;
mod errors;
mod nouns;

use wire::codec::Format;

pub(super) use self::compat::parse_outage;

/// The format of messages between brokers.
#[derive(Debug)]
pub(super) struct Rpc;

impl Format for Rpc {
    const NAME: &str = "the broker's protocol";
    const STRING_BYTES_MAX: usize = 16 * 1024;
    /// More than any message needs. Some items take forty times as much memory as bytes.
    const LIST_MAX: usize = 1 << 20;
}

pub(super) type Reader<'a> = wire::codec::Reader<'a, Rpc>;
pub(super) type Writer = wire::codec::Writer<Rpc>;
