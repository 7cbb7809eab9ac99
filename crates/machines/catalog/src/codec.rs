//! Commands, outcomes and whole catalogs as bytes, for the log, for snapshots and for other nodes.
//!
//! Equal values have equal bytes, and only the bytes that `encode` would write are read: a number in
//! more bytes than it needs, or a map out of order, is refused. [`tables`] has every field of every
//! type; what they are made of is in [`wire::codec`], with numbers as varints.
//!
//! ```text
//! command   01 · kind: byte · the fields of that kind
//! result    01 · 00 outcome, or 01 refusal
//! catalog   01 · cluster: option id · revision: number · nodes: list of node, by id
//!           · removed: list of (node id, slot), by id · topics: list of topic, by name
//!           · deleted: list of topic id, ascending · next slot, next producer id: numbers
//!           · users: list of user, by name · rules: list of rule, ascending
//! ```
//!
//! A catalog of which all nodes understand version 1 of commands begins with 02 and ends with that version
//! (a byte) and the numbers of copies that were said: list of (topic id, number), by id. One in which it was said how
//! many copies must be in sync begins with 03, and that list has (topic id, option copies, option in sync). One in which topics have
//! changed their mode begins with 04, and ends with the list of (topic id, what came after), by id. One with topics that
//! are compacted begins with 05, and ends with the list of their ids, ascending. One with signed topics or keys begins with
//! 06, and ends with the list of these topics' ids and that of (slot, key of 32 bytes), both ascending.
//!
//! The first byte is the version of the format. A reader refuses those it does not know.

mod snapshot;
mod tables;

use alloc::vec::Vec;

use model::limits::{CATALOG_BYTES_MAX, COMMAND_BYTES_MAX};
use wire::codec::{Coded, DecodeError, Format};

use crate::{Catalog, Command, Outcome, Refusal};

const VERSION: u8 = 1;
/// Of a catalog that says how many copies topics have.
const VERSION_OF_COPIES: u8 = 2;
/// Of one that also says how many of them must be in sync.
const VERSION_OF_COPY_SETTINGS: u8 = 3;
/// Of one in which topics have changed their mode.
const VERSION_OF_SUCCESSIONS: u8 = 4;
/// Of one with topics that keep only the newest record of each key.
const VERSION_OF_COMPACTION: u8 = 5;
/// Of one with topics whose batches are signed, or keys for that.
const VERSION_OF_SIGNING: u8 = 6;

/// The format of everything in the catalog.
#[derive(Debug)]
pub(crate) struct Compact;

impl Format for Compact {
    const NAME: &str = "the catalog's format";
    const VARINTS: bool = true;
}

type Reader<'a> = wire::codec::Reader<'a, Compact>;
pub(crate) type Writer = wire::codec::Writer<Compact>;

impl Command {
    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Reads what `encode` wrote. A node that puts commands of others into the log reads them first, so that all
    /// who apply them can.
    ///
    /// # Errors
    /// Not a command, or longer than [`COMMAND_BYTES_MAX`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(bytes, COMMAND_BYTES_MAX)
    }
}

/// What came of a command, as it travels between nodes.
#[must_use]
pub fn encode_result(result: &Result<Outcome, Refusal>) -> Vec<u8> {
    encode(result)
}

/// Reads what [`encode_result`] wrote.
///
/// # Errors
/// Not such bytes.
pub fn decode_result(bytes: &[u8]) -> Result<Result<Outcome, Refusal>, DecodeError> {
    decode(bytes, CATALOG_BYTES_MAX)
}

impl Catalog {
    /// The whole catalog as bytes: equal catalogs have equal bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (format, mut to) = (self.format(), Writer::default());
        to.u8(format).put(self);
        if format > VERSION {
            self.write_additions(format, &mut to);
        }
        to.finish()
    }

    /// Reads what `encode` wrote.
    ///
    /// # Errors
    /// Not a catalog, longer than [`CATALOG_BYTES_MAX`], or one that contradicts itself.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let later = VERSION_OF_COPIES..=VERSION_OF_SIGNING;
        let Some(format) = bytes.first().copied().filter(|it| later.contains(it)) else {
            return decode(bytes, CATALOG_BYTES_MAX);
        };
        let mut reader = open(bytes, format, CATALOG_BYTES_MAX)?;
        let mut catalog = Self::read(&mut reader)?;
        catalog.read_additions(format, &mut reader)?;
        reader.finish()?;
        Ok(catalog)
    }

    /// A fingerprint of [`Catalog::encode`]: two nodes at the same place in the log have the same.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        // FNV-1a with 64 bits. It finds faults, not forgers.
        let digest = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3);
        self.encode().iter().fold(0xCBF2_9CE4_8422_2325, digest)
    }
}

fn encode(value: &impl Coded<Compact>) -> Vec<u8> {
    Writer::default().u8(VERSION).put(value).finish()
}

fn decode<T: Coded<Compact>>(bytes: &[u8], bytes_max: usize) -> Result<T, DecodeError> {
    open(bytes, VERSION, bytes_max)?.last()
}

fn open(bytes: &[u8], version: u8, bytes_max: usize) -> Result<Reader<'_>, DecodeError> {
    let reader = Reader::new(bytes);
    reader.check(bytes.len() <= bytes_max, "length")?;
    reader.version(version)
}
