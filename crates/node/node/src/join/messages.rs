//! The request and response bodies of the peer services `Discover` (probes) and `ClusterJoin`.
//!
//! Numbers are big-endian. A text is a `u16` byte length followed by UTF-8. An optional id is the byte 0, or the byte 1
//! followed by a `u16`.

use bytes::Bytes;
use catalog::{Command, Registration};
use control::{JoinFailure, JoinResult};
use model::limits::PEERS_SOUGHT_MAX;
use model::{ClusterId, NodeId, StorageId};
use thiserror::Error;
use wire::codec::{self, Coded, DecodeError, DecodeFault, Format};

use crate::PeerAddress;

const VERSION: u8 = 1;

/// A node that may found the cluster. The lowest candidate becomes the founder. Candidates without a configured id sort
/// last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidate {
    /// The configured node id.
    pub wanted: Option<NodeId>,
    pub storage: StorageId,
}

/// Asks a peer for its identity, and whether it belongs to a cluster ([`Stage`]). Layout:
/// `version u8, storage [16], wanted id, address text`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProbeRequest {
    pub who: Candidate,
    pub address: PeerAddress,
}

/// Layout: `version u8, storage [16], wanted id, stage, count u16, count × address text`. The stage is one byte: 0
/// unjoined, 1 founding, or 2 member followed by `cluster [16]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProbeResponse {
    /// The responder. A member puts its actual id in `wanted`.
    pub who: Candidate,
    pub stage: Stage,
    pub known: Vec<PeerAddress>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Unjoined,
    Founding,
    Member(ClusterId),
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum MessageError {
    #[error(
        "it speaks version {0} of the protocol for finding peers, and this node version {VERSION}"
    )]
    Version(u8),
    /// The message is truncated, has trailing bytes, or holds an invalid value.
    #[error("the message is damaged")]
    Damaged,
}

impl From<DecodeError> for MessageError {
    fn from(error: DecodeError) -> Self {
        match error.fault {
            DecodeFault::Version(JoinFormat::NAME, version) => Self::Version(version),
            _ => Self::Damaged,
        }
    }
}

impl ProbeRequest {
    pub(crate) fn encode(&self) -> Bytes {
        Writer::default().u8(VERSION).put(self).finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        Ok(Reader::new(bytes).version(VERSION)?.last()?)
    }
}

impl ProbeResponse {
    pub(crate) fn encode(&self) -> Bytes {
        let known = self.known.iter().take(PEERS_SOUGHT_MAX);
        let mut to = Writer::default();
        to.u8(VERSION).put(&self.who).put(&self.stage);
        to.put(&(known.len() as u16)).items(known).finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let mut from = Reader::new(bytes).version(VERSION)?;
        let who = from.get()?;
        let stage = from.get()?;
        let count = from.get::<u16>()?;
        let known = from.items(count.into())?;
        from.finish()?;
        Ok(Self { who, stage, known })
    }
}

/// Encodes a join request: `version u8`, then `Command::Register` in the catalog's encoding.
pub(crate) fn encode_join(registration: Registration) -> Bytes {
    let command = Command::Register(registration).encode();
    [&[VERSION], &*command].concat().into()
}

pub(crate) fn decode_join(bytes: &[u8]) -> Result<Registration, MessageError> {
    match Command::decode(Reader::new(bytes).version(VERSION)?.remaining())? {
        Command::Register(registration) => Ok(registration),
        _ => Err(MessageError::Damaged),
    }
}

/// Encodes a join response: the byte 0 and the catalog's result, or the byte 1 (retry) or 2 (permanent failure) and the
/// reason as a text.
pub(crate) fn encode_joined(joined: &JoinResult) -> Bytes {
    let mut to = Writer::default();
    match joined {
        Ok(result) => to.u8(0).raw(&catalog::encode_result(result)),
        Err(JoinFailure::NotNow(why)) => write_text(to.u8(1), why),
        Err(JoinFailure::Never(why)) => write_text(to.u8(2), why),
    };
    to.finish().into()
}

pub(crate) fn decode_joined(bytes: &[u8]) -> Result<JoinResult, MessageError> {
    let mut from = Reader::new(bytes);
    let refusal = match from.u8()? {
        0 => return Ok(Ok(catalog::decode_result(from.remaining())?)),
        1 => JoinFailure::NotNow(read_text(&mut from)?.to_owned()),
        2 => JoinFailure::Never(read_text(&mut from)?.to_owned()),
        _ => return Err(MessageError::Damaged),
    };
    from.finish()?;
    Ok(Err(refusal))
}

pub(super) struct JoinFormat;

pub(super) type Reader<'a> = codec::Reader<'a, JoinFormat>;
pub(super) type Writer = codec::Writer<JoinFormat>;

impl Format for JoinFormat {
    const NAME: &str = "the protocol for finding peers";
    const LIST_MAX: usize = PEERS_SOUGHT_MAX;
}

wire::coded! { JoinFormat:
    struct Candidate { storage, wanted }
    struct ProbeRequest { who, address }
    enum Stage { 0 => Unjoined, 1 => Founding, 2 => Member(cluster) }
}

impl Coded<JoinFormat> for PeerAddress {
    fn write(&self, to: &mut Writer) {
        write_text(to, &self.to_string());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let address = read_text(from)?.parse();
        address.map_err(|_| from.invalid("address"))
    }
}

/// Writes a text, truncated at a character boundary if it exceeds 65,535 bytes.
fn write_text<'a>(to: &'a mut Writer, text: &str) -> &'a mut Writer {
    let (text, _) = text.split_at(text.floor_char_boundary(u16::MAX.into()));
    to.put(&(text.len() as u16)).raw(text.as_bytes())
}

fn read_text<'a>(from: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
    let length: u16 = from.get()?;
    str::from_utf8(from.raw(length.into())?).map_err(|_| from.invalid("text"))
}

#[cfg(test)]
mod tests {
    use catalog::{CommandOutcome, Refusal};

    use super::*;

    fn candidate(wanted: Option<u16>) -> Candidate {
        Candidate {
            wanted: wanted.map(NodeId),
            storage: StorageId::from_bytes([7; 16]),
        }
    }

    fn responses() -> Vec<ProbeResponse> {
        let cluster = ClusterId::from_bytes([9; 16]);
        let known = vec!["a:1".parse().unwrap(), "[::1]:2".parse().unwrap()];
        [Stage::Unjoined, Stage::Founding, Stage::Member(cluster)]
            .into_iter()
            .flat_map(|stage| {
                [(None, vec![]), (Some(3), known.clone())].map(|(wanted, known)| ProbeResponse {
                    who: candidate(wanted),
                    stage,
                    known,
                })
            })
            .collect()
    }

    #[test]
    fn messages_round_trip() {
        let request = ProbeRequest {
            who: candidate(Some(5)),
            address: "node-a:7946".parse().unwrap(),
        };
        assert_eq!(ProbeRequest::decode(&request.encode()), Ok(request));
        for response in responses() {
            assert_eq!(ProbeResponse::decode(&response.encode()), Ok(response));
        }
        for joined in [
            Ok(Ok(CommandOutcome::Done)),
            Ok(Err(Refusal::Removed(NodeId(3)))),
            Err(JoinFailure::NotNow("no controller".to_owned())),
            Err(JoinFailure::Never(
                "the certificate is another's".to_owned(),
            )),
        ] {
            assert_eq!(decode_joined(&encode_joined(&joined)), Ok(joined));
        }
    }

    #[test]
    fn join_messages_keep_their_released_encoding() {
        let who = candidate(Some(5));
        let address = "a:1".parse::<PeerAddress>().unwrap();
        let stage = Stage::Founding;
        let known = vec![address.clone()];
        let with_head = |rest: &[u8]| [&[1][..], &[7; 16], &[1, 0, 5], rest].concat();
        assert_eq!(
            ProbeRequest { who, address }.encode(),
            with_head(b"\0\x03a:1")
        );
        let response = ProbeResponse { who, stage, known }.encode();
        assert_eq!(response, with_head(b"\x01\0\x01\0\x03a:1"));
    }

    #[test]
    fn damaged_messages_fail_without_panicking() {
        for response in responses() {
            let bytes = response.encode();
            for length in 0..bytes.len() {
                assert!(ProbeResponse::decode(&bytes[..length]).is_err());
            }
            let longer = [&bytes[..], &[0]].concat();
            assert_eq!(ProbeResponse::decode(&longer), Err(MessageError::Damaged));
            for index in 0..bytes.len() {
                for bit in 0..8 {
                    let mut damaged = bytes.to_vec();
                    damaged[index] ^= 1 << bit;
                    // The damaged message may still decode. The only requirement is that decoding does not panic.
                    drop(ProbeResponse::decode(&damaged));
                    drop(ProbeRequest::decode(&damaged));
                    drop(decode_join(&damaged));
                    drop(decode_joined(&damaged));
                }
            }
        }
        assert_eq!(ProbeResponse::decode(&[2]), Err(MessageError::Version(2)));
    }

    #[test]
    fn long_texts_are_truncated_at_a_character_boundary() {
        let joined: JoinResult = Err(JoinFailure::Never("\u{fc}".repeat(40_000)));
        let Ok(Err(JoinFailure::Never(read))) = decode_joined(&encode_joined(&joined)) else {
            panic!("it was an error");
        };
        assert_eq!(read.len(), 65_534);
    }
}
