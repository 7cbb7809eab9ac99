//! What nodes that look for each other say: the bodies of the services Discover and Join.
//!
//! Numbers are big-endian. A text is its length in bytes as `u16` and that many bytes of UTF-8; an
//! optional id is a byte 0, or a byte 1 and the id as `u16`.

use bytes::Bytes;
use catalog::{Command, Registration};
use control::{Joined, NotJoined};
use model::limits::PEERS_SOUGHT_MAX;
use model::{ClusterId, NodeId, StorageId};
use thiserror::Error;
use wire::codec::{self, Coded, DecodeError, Fault, Format};

use crate::PeerAddress;

/// The version of both services.
const VERSION: u8 = 1;

/// A node that may found. The lowest does; those that want no certain id come last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidate {
    /// The id that it was told to take.
    pub wanted: Option<NodeId>,
    /// Its data directory.
    pub storage: StorageId,
}

/// Who are you? `version u8, storage [16], wanted id, address text`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Question {
    /// Who asks.
    pub who: Candidate,
    /// Where it can be asked itself.
    pub address: PeerAddress,
}

/// `version u8, storage [16], wanted id, stage, count u16, count × address text`. The stage is a
/// byte: 0 fresh, 1 founding, 2 member, and then the cluster `[16]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    /// Who answers. A member gives its own id as the one that it wants.
    pub who: Candidate,
    /// How far it is.
    pub stage: Stage,
    /// Where it knows of others.
    pub known: Vec<PeerAddress>,
}

/// How far a node is on its way to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// It has no cluster.
    Fresh,
    /// It is about to found one.
    Founding,
    /// It has one.
    Member(ClusterId),
}

/// Not a message of these.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum MessageError {
    /// Of another version.
    #[error(
        "it speaks version {0} of the protocol for finding peers, and this node version {VERSION}"
    )]
    Version(u8),
    /// Too short, too long, or nonsense.
    #[error("the message is damaged")]
    Damaged,
}

impl From<DecodeError> for MessageError {
    fn from(error: DecodeError) -> Self {
        match error.fault {
            Fault::Version(Finding::NAME, version) => Self::Version(version),
            _ => Self::Damaged,
        }
    }
}

impl Question {
    pub(crate) fn encode(&self) -> Bytes {
        Writer::default().u8(VERSION).put(self).finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        Ok(Reader::new(bytes).version(VERSION)?.last()?)
    }
}

impl Answer {
    pub(crate) fn encode(&self) -> Bytes {
        let known = self.known.iter().take(PEERS_SOUGHT_MAX);
        let mut to = Writer::default();
        to.u8(VERSION).put(&self.who).put(&self.stage);
        to.put(&(known.len() as u16)).items(known).finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let mut from = Reader::new(bytes).version(VERSION)?;
        let (who, stage, count) = (from.get()?, from.get()?, from.get::<u16>()?);
        let known = from.items(count.into())?;
        from.finish()?;
        Ok(Self { who, stage, known })
    }
}

/// A request to join: `version u8`, then the command that registers, as the catalog writes it.
pub(crate) fn encode_join(registration: Registration) -> Bytes {
    let command = Command::Register(registration).encode();
    [&[VERSION], &*command].concat().into()
}

/// See [`encode_join`].
pub(crate) fn decode_join(bytes: &[u8]) -> Result<Registration, MessageError> {
    match Command::decode(Reader::new(bytes).version(VERSION)?.remaining())? {
        Command::Register(registration) => Ok(registration),
        _ => Err(MessageError::Damaged),
    }
}

/// The answer to a request to join: a byte 0 and the catalog's result; or a byte 1, ask again, or 2, never,
/// and a text that says why.
pub(crate) fn encode_joined(joined: &Joined) -> Bytes {
    let mut to = Writer::default();
    match joined {
        Ok(result) => to.u8(0).raw(&catalog::encode_result(result)),
        Err(NotJoined::NotNow(why)) => write_text(to.u8(1), why),
        Err(NotJoined::Never(why)) => write_text(to.u8(2), why),
    };
    to.finish().into()
}

/// See [`encode_joined`].
pub(crate) fn decode_joined(bytes: &[u8]) -> Result<Joined, MessageError> {
    let mut from = Reader::new(bytes);
    let refusal = match from.u8()? {
        0 => return Ok(Ok(catalog::decode_result(from.remaining())?)),
        1 => NotJoined::NotNow(read_text(&mut from)?.to_owned()),
        2 => NotJoined::Never(read_text(&mut from)?.to_owned()),
        _ => return Err(MessageError::Damaged),
    };
    from.finish()?;
    Ok(Err(refusal))
}

/// The format of these messages.
struct Finding;

type Reader<'a> = codec::Reader<'a, Finding>;
type Writer = codec::Writer<Finding>;

impl Format for Finding {
    const NAME: &str = "the protocol for finding peers";
    const LIST_MAX: usize = PEERS_SOUGHT_MAX;
}

wire::coded! { Finding:
    struct Candidate { storage, wanted }
    struct Question { who, address }
    enum Stage { 0 => Fresh, 1 => Founding, 2 => Member(cluster) }
}

impl Coded<Finding> for PeerAddress {
    fn write(&self, to: &mut Writer) {
        write_text(to, &self.to_string());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let address = read_text(from)?.parse();
        address.map_err(|_| from.invalid("address"))
    }
}

/// Cuts a text that is too long.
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
    use catalog::{Outcome, Refusal};

    use super::*;

    fn candidate(wanted: Option<u16>) -> Candidate {
        Candidate {
            wanted: wanted.map(NodeId),
            storage: StorageId::from_bytes([7; 16]),
        }
    }

    fn answers() -> Vec<Answer> {
        let cluster = ClusterId::from_bytes([9; 16]);
        let known = vec!["a:1".parse().unwrap(), "[::1]:2".parse().unwrap()];
        [Stage::Fresh, Stage::Founding, Stage::Member(cluster)]
            .into_iter()
            .flat_map(|stage| {
                [(None, vec![]), (Some(3), known.clone())].map(|(wanted, known)| Answer {
                    who: candidate(wanted),
                    stage,
                    known,
                })
            })
            .collect()
    }

    #[test]
    fn what_is_written_is_read() {
        let question = Question {
            who: candidate(Some(5)),
            address: "node-a:7946".parse().unwrap(),
        };
        assert_eq!(Question::decode(&question.encode()), Ok(question));
        for answer in answers() {
            assert_eq!(Answer::decode(&answer.encode()), Ok(answer));
        }
        for joined in [
            Ok(Ok(Outcome::Done)),
            Ok(Err(Refusal::Removed(NodeId(3)))),
            Err(NotJoined::NotNow("nobody leads".to_owned())),
            Err(NotJoined::Never("the certificate is another's".to_owned())),
        ] {
            assert_eq!(decode_joined(&encode_joined(&joined)), Ok(joined));
        }
    }

    #[test]
    fn the_bytes_stay_as_released() {
        let (who, address) = (candidate(Some(5)), "a:1".parse::<PeerAddress>().unwrap());
        let (stage, known) = (Stage::Founding, vec![address.clone()]);
        let with_head = |rest: &[u8]| [&[1][..], &[7; 16], &[1, 0, 5], rest].concat();
        assert_eq!(Question { who, address }.encode(), with_head(b"\0\x03a:1"));
        let answer = Answer { who, stage, known }.encode();
        assert_eq!(answer, with_head(b"\x01\0\x01\0\x03a:1"));
    }

    #[test]
    fn damage_is_told_and_never_a_panic() {
        for answer in answers() {
            let bytes = answer.encode();
            for length in 0..bytes.len() {
                assert!(Answer::decode(&bytes[..length]).is_err());
            }
            let longer = [&bytes[..], &[0]].concat();
            assert_eq!(Answer::decode(&longer), Err(MessageError::Damaged));
            for index in 0..bytes.len() {
                for bit in 0..8 {
                    let mut damaged = bytes.to_vec();
                    damaged[index] ^= 1 << bit;
                    // It may still mean something; it must only not fail in another way.
                    drop(Answer::decode(&damaged));
                    drop(Question::decode(&damaged));
                    drop(decode_join(&damaged));
                    drop(decode_joined(&damaged));
                }
            }
        }
        assert_eq!(Answer::decode(&[2]), Err(MessageError::Version(2)));
    }

    #[test]
    fn a_text_that_is_too_long_is_cut_between_characters() {
        let joined: Joined = Err(NotJoined::Never("\u{fc}".repeat(40_000)));
        let Ok(Err(NotJoined::Never(read))) = decode_joined(&encode_joined(&joined)) else {
            panic!("it was an error");
        };
        assert_eq!(read.len(), 65_534);
    }
}
