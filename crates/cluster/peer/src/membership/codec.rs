//! The wire format of membership messages.
//!
//! Each datagram carries one message. All integers are big-endian.
//!
//! | message | bytes |
//! |---|---|
//! | protocol | 1, sender (member), its counter (u16), receiver (member), kind (u8), the kind's fields; then, for most kinds, the claim count (u16) and the claims |
//! | superseded | 2, the receiver (member), the process that replaced it (member) |
//!
//! | part | bytes |
//! |---|---|
//! | member | node (u16), incarnation (u64), boot (16), renewals (u32), address |
//! | address | 4, IPv4 (4), port (u16); or 6, IPv6 (16), port (u16) |
//! | claim | member, counter (u16), state (u8): 0 alive, 1 suspected, 2 down |
//!
//! | kind | fields |
//! |---|---|
//! | 1 ping, 2 ack | probe number (u8) |
//! | 3 ping request, 4 indirect ping, 5 indirect ack, 6 forwarded ack | the third member, probe number (u8) |
//! | 7 announce | no claims; zero-padded to the maximum length, so that the response is never longer |
//! | 8 feed, 9 gossip | |
//! | 10 you are down | no claims |
//!
//! A claim is a SWIM membership update, and the counter is SWIM's incarnation number: a member increments it to refute
//! a suspicion. A *down* claim with counter 65,535 means that the member left voluntarily.

use std::net::SocketAddr;

use bytes::{Buf, BufMut};
use foca::{Codec, Header, Member, Message, State};
use thiserror::Error;
use wire::codec::{Coded, DecodeError};

use super::MemberId;
use crate::protocol::{Protocol, Reader, Writer};

const PROTOCOL: u8 = 1;
const SUPERSEDED: u8 = 2;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DecodedMessage {
    /// A SWIM message with its piggybacked claims.
    Protocol(Header<MemberId>, Vec<Member<MemberId>>),
    /// Notice that the process `by` has replaced the receiver.
    Superseded { you: MemberId, by: MemberId },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(super) enum CodecError {
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("too long")]
    TooLong,
}

pub(super) fn read(bytes: &[u8]) -> Result<DecodedMessage, CodecError> {
    if let [SUPERSEDED, members @ ..] = bytes {
        let (you, by) = Reader::new(members).last()?;
        return Ok(DecodedMessage::Superseded { you, by });
    }
    let mut from = Reader::new(bytes).version(PROTOCOL)?;
    let header: Header<MemberId> = from.get()?;
    if header.message == Message::Announce || from.remaining().is_empty() {
        // Padding must be zeros, so that no data can hide in it.
        let is_padding = from.remaining().iter().all(|byte| *byte == 0);
        let received = DecodedMessage::Protocol(header, Vec::new());
        return is_padding.then_some(received).ok_or(CodecError::TooLong);
    }
    let count: u16 = from.get()?;
    let claims = from.items(count.into())?;
    from.finish()?;
    Ok(DecodedMessage::Protocol(header, claims))
}

/// Encodes a SWIM message without checking that it fits in a datagram.
pub(super) fn write(header: &Header<MemberId>, claims: &[Member<MemberId>]) -> Vec<u8> {
    let mut to = Writer::default();
    to.u8(PROTOCOL).put(header);
    if !claims.is_empty() {
        let count = u16::try_from(claims.len()).unwrap_or(u16::MAX);
        to.put(&count).items(claims.iter().take(count.into()));
    }
    to.finish()
}

pub(super) fn write_superseded(you: &MemberId, by: &MemberId) -> Vec<u8> {
    Writer::default().u8(SUPERSEDED).put(you).put(by).finish()
}

/// The codec for the SWIM library `foca`. The library always decodes from a slice, so the first chunk is the whole
/// input.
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
        // This kind is never sent, because foca's custom broadcasts are not used. Decoding rejects a header with this
        // kind.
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
