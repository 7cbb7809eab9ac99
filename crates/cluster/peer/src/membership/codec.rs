//! The bytes of the membership's messages.
//!
//! A message is what a datagram carries. All integers are big-endian.
//!
//! | message | bytes |
//! |---|---|
//! | protocol | 1, sender (member), its counter (u16), receiver (member), kind (u8), what the kind has; then, for most kinds, how many claims (u16) and the claims |
//! | superseded | 2, you (member), the process that took your place (member) |
//!
//! | part | bytes |
//! |---|---|
//! | member | node (u16), incarnation (u64), boot (16), renewals (u32), address |
//! | address | 4, IPv4 (4), port (u16); or 6, IPv6 (16), port (u16) |
//! | claim | member, counter (u16), state (u8): 0 alive, 1 suspected, 2 down |
//!
//! | kind | |
//! |---|---|
//! | 1 ping, 2 ack | number (u8) |
//! | 3 ask to ping, 4 ping for another, 5 its ack, 6 the ack passed on | the third member, number (u8) |
//! | 7 announce | no claims; zeros up to the longest message that is sent, so that the answer is never longer |
//! | 8 feed, 9 gossip | |
//! | 10 you are down | no claims |
//!
//! The counter of a member grows when it objects to a suspicion. A claim of *down* with the counter 65,535 was
//! made by the member itself, when it left.

use std::net::SocketAddr;

use bytes::{Buf, BufMut};
use foca::{Codec, Header, Member, Message, State};
use thiserror::Error;
use wire::codec::{Coded, DecodeError};

use super::MemberId;
use crate::protocol::{Protocol, Reader, Writer};

const PROTOCOL: u8 = 1;
const SUPERSEDED: u8 = 2;

/// A message that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Received {
    /// Of the protocol: what it says, and what it claims of others.
    Protocol(Header<MemberId>, Vec<Member<MemberId>>),
    /// Another process has the node's place.
    Superseded { you: MemberId, by: MemberId },
}

/// Why the engine could not read or write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(super) enum CodecError {
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("too long")]
    TooLong,
}

/// Reads a whole message.
pub(super) fn read(bytes: &[u8]) -> Result<Received, CodecError> {
    if let [SUPERSEDED, members @ ..] = bytes {
        let (you, by) = Reader::new(members).last()?;
        return Ok(Received::Superseded { you, by });
    }
    let mut from = Reader::new(bytes).version(PROTOCOL)?;
    let header: Header<MemberId> = from.get()?;
    if header.message == Message::Announce || from.remaining().is_empty() {
        // Only zeros, so that a message has one encoding.
        let is_padding = from.remaining().iter().all(|byte| *byte == 0);
        let received = Received::Protocol(header, Vec::new());
        return is_padding.then_some(received).ok_or(CodecError::TooLong);
    }
    let count: u16 = from.get()?;
    let claims = from.items(count.into())?;
    from.finish()?;
    Ok(Received::Protocol(header, claims))
}

/// A message of the protocol. It fits if it was read from a message, or has no claims.
pub(super) fn write(header: &Header<MemberId>, claims: &[Member<MemberId>]) -> Vec<u8> {
    let mut to = Writer::default();
    to.u8(PROTOCOL).put(header);
    if !claims.is_empty() {
        let count = u16::try_from(claims.len()).unwrap_or(u16::MAX);
        to.put(&count).items(claims.iter().take(count.into()));
    }
    to.finish()
}

/// Tells a process that another has replaced it.
pub(super) fn write_superseded(you: &MemberId, by: &MemberId) -> Vec<u8> {
    Writer::default().u8(SUPERSEDED).put(you).put(by).finish()
}

/// How the protocol engine reads and writes. It reads from slices, so one chunk is the whole input.
#[derive(Debug, Clone, Copy)]
pub(super) struct WireCodec;

impl Codec<MemberId> for WireCodec {
    type Error = CodecError;

    fn encode_header(
        &mut self,
        header: &Header<MemberId>,
        to: impl BufMut,
    ) -> Result<(), CodecError> {
        put_all(&write(header, &[]), to)
    }

    fn decode_header(&mut self, mut bytes: impl Buf) -> Result<Header<MemberId>, CodecError> {
        let mut from = Reader::new(bytes.chunk()).version(PROTOCOL)?;
        let header = from.get()?;
        bytes.advance(from.position());
        Ok(header)
    }

    fn encode_member(
        &mut self,
        member: &Member<MemberId>,
        to: impl BufMut,
    ) -> Result<(), CodecError> {
        put_all(&Writer::encode(member), to)
    }

    fn decode_member(&mut self, mut bytes: impl Buf) -> Result<Member<MemberId>, CodecError> {
        let mut from = Reader::new(bytes.chunk());
        let member = from.get()?;
        bytes.advance(from.position());
        Ok(member)
    }
}

fn put_all(bytes: &[u8], mut to: impl BufMut) -> Result<(), CodecError> {
    if to.remaining_mut() < bytes.len() {
        return Err(CodecError::TooLong);
    }
    to.put_slice(bytes);
    Ok(())
}

wire::coded! { Protocol:
    struct Header<MemberId> { src, src_incarnation, dst, message => |it| it.message != Message::Broadcast }
    struct MemberId { node, incarnation, boot, renewals, address }
    enum State { 0 => Alive, 1 => Suspect, 2 => Down }
    enum Message<MemberId> {
        // Never sent, because the engine is never asked to broadcast; a header with it is refused.
        0 => Broadcast,
        1 => Ping(number),
        2 => Ack(number),
        3 => PingReq { target, probe_number },
        4 => IndirectPing { origin, probe_number },
        5 => IndirectAck { target, probe_number },
        6 => ForwardedAck { origin, probe_number },
        7 => Announce,
        8 => Feed,
        9 => Gossip,
        10 => TurnUndead,
    }
}

impl Coded<Protocol> for Member<MemberId> {
    fn write(&self, to: &mut Writer) {
        to.put(self.id())
            .put(&self.incarnation())
            .put(&self.state());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self::new(from.get()?, from.get()?, from.get()?))
    }
}

impl Coded<Protocol> for SocketAddr {
    fn write(&self, to: &mut Writer) {
        match self {
            Self::V4(it) => to.u8(4).put(&(it.ip().octets(), it.port())),
            Self::V6(it) => to.u8(6).put(&(it.ip().octets(), it.port())),
        };
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            4 => from.get::<([u8; 4], u16)>().map(Self::from),
            6 => from.get::<([u8; 16], u16)>().map(Self::from),
            family => Err(from.unknown("SocketAddr", family)),
        }
    }
}

#[cfg(test)]
mod tests;
