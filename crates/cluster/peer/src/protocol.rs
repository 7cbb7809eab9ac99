//! The wire format of a connection: handshake messages, followed by frames. Integers are big-endian.

mod claim;
mod compressed;
mod frame;
mod message;
mod rate;

pub use compressed::CompressedBody;
pub use frame::{FRAME_HEADER_BYTES, Frame, FrameError, FrameHeader, FrameKind, Role};
pub use message::{
    Hello, MESSAGE_HEADER_BYTES, Message, MessageError, NEWEST_VERSION, NONCE_BYTES, PROOF_BYTES,
    VERSION, body_bytes,
};
pub use rate::Rate;

use wire::codec::Format;

/// The format of handshakes, relayed calls and membership.
#[derive(Debug)]
pub(crate) struct Protocol;

impl Format for Protocol {
    const NAME: &str = "the protocol between nodes";
}

pub(crate) type Reader<'a> = wire::codec::Reader<'a, Protocol>;
pub(crate) type Writer = wire::codec::Writer<Protocol>;
