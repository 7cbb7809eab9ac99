//! `KEY_CHECK`, the file that detects wrong or missing encryption keys at startup.
//!
//! If the file is missing, the key ids in the stored envelopes are used instead.
//!
//! The file has one entry for each key that has ever encrypted data in this directory. The list is stored twice, so
//! that one flipped bit does not make the store unusable. An entry has 64 bytes, with big-endian integers:
//!
//! | at | bytes | what |
//! |---:|---:|---|
//! | 0 | 4 | `HKEY` |
//! | 4 | 4 | key id |
//! | 8 | 24 | nonce |
//! | 32 | 8 | a known plaintext, encrypted; bytes 0 to 7 are its associated data |
//! | 40 | 16 | tag |
//! | 56 | 4 | zero |
//! | 60 | 4 | CRC32C of bytes 0 to 59 |

use std::io;

use model::PartitionId;
use model::limits::STORAGE_KEYS_MAX;
use sorted::SortedMap;

use super::{KeyId, NONCE_BYTES, Sealer, TAG_BYTES, Xaes};
use crate::frame::{be_u32, field};
use crate::{Disk, Frame, StoreError};

/// The file exists only in encrypted data directories.
pub const KEY_CHECK_FILE: &str = "KEY_CHECK";

const TEMPORARY: &str = "KEY_CHECK.tmp";
const ENTRY_BYTES: usize = 64;
const FILE_BYTES_MAX: usize = 2 * ENTRY_BYTES * STORAGE_KEYS_MAX;
const MAGIC: &[u8; 4] = b"HKEY";
const KNOWN: &[u8; 8] = b"hark key";
type Entry = [u8; ENTRY_BYTES];

/// A visitor of stored batches, which returns false to stop.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(PartitionId, Frame) -> bool;

/// The number of plain batches after which a directory without `KEY_CHECK` counts as unencrypted.
const SAMPLES_MAX: usize = 64;

/// Checks the configured keys against the directory before anything is read or written, and records the current key if
/// it is new. `has_records` says whether the directory holds a log, and `show` visits a sample of its batches.
///
/// Fails with [`StoreError::Key`] if a required key is missing or wrong, or if a key is given for unencrypted records.
pub(crate) fn check_or_create(
    disk: &dyn Disk,
    sealer: Option<&Sealer>,
    has_records: bool,
    show: impl FnOnce(Visit<'_>) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let known = load(disk)?;
    match (sealer, known) {
        (None, None) if !has_records => Ok(()),
        (None, None) => match keys_of(None, show)?.first_key_value() {
            None => Ok(()),
            Some((id, _)) => Err(lost(&format!(
                "the records are encrypted with key {id}; restore this file from a backup, or give the key with \
                 --encryption-key-file or HARK_STORAGE_KEY, and the file is written again"
            ))),
        },
        (None, Some(entries)) => verify(None, &entries),
        (Some(sealer), None) if has_records => recreate(disk, sealer, keys_of(Some(sealer), show)?),
        (Some(sealer), known) => {
            let entries = known.unwrap_or_default();
            verify(Some(sealer), &entries)?;
            remember(disk, sealer, entries, [sealer.current()])
        }
    }
}

/// Checks the configured keys against `KEY_CHECK`, and writes nothing. Returns false if the directory has no such file.
pub fn verify_keys(disk: &dyn Disk, sealer: Option<&Sealer>) -> Result<bool, StoreError> {
    match load(disk)? {
        Some(entries) => verify(sealer, &entries).map(|()| true),
        None => Ok(false),
    }
}

fn verify(sealer: Option<&Sealer>, entries: &[Entry]) -> Result<(), StoreError> {
    match sealer {
        Some(sealer) => entries.iter().try_for_each(|entry| check(sealer, entry)),
        None => Err(refuse(format!(
            "the records in this data directory are encrypted with key {}; give it with \
             --encryption-key-file or HARK_STORAGE_KEY",
            list(entries)
        ))),
    }
}

/// Returns the key ids of the sampled batches, each with a flag that says whether the key ring decrypts them. Without a
/// key ring, stops at the first id.
fn keys_of(
    sealer: Option<&Sealer>,
    show: impl FnOnce(Visit<'_>) -> Result<(), StoreError>,
) -> Result<SortedMap<KeyId, bool>, StoreError> {
    let mut keys = SortedMap::new();
    let mut seen = 0;
    show(&mut |partition, frame| {
        seen += 1;
        if let Some(id) = frame.key_id() {
            let opens = keys.entry(id).or_default();
            *opens = *opens || sealer.is_some() && frame.batch(partition, sealer).is_ok();
        }
        sealer.is_some() || keys.is_empty() && seen < SAMPLES_MAX
    })?;
    Ok(keys)
}

/// Recreates a missing `KEY_CHECK`, provided that the key ring decrypts the sampled batches for every key id.
fn recreate(
    disk: &dyn Disk,
    sealer: &Sealer,
    keys: SortedMap<KeyId, bool>,
) -> Result<(), StoreError> {
    if keys.is_empty() {
        return Err(refuse(
            "an encryption key was given, but the records in this data directory are not \
             encrypted; start without the key, or choose another --data directory"
                .to_owned(),
        ));
    }
    if let Some((id, _)) = keys.iter().find(|(_, opens)| !**opens) {
        let fault = match sealer.key(*id) {
            None => {
                "which was not given; add its line below the first one of the encryption key file"
            }
            Some(_) => "and the given key of that number is another one; give the right key",
        };
        return Err(lost(&format!(
            "records are encrypted with key {id}, {fault}, or restore this file from a backup"
        )));
    }
    tracing::warn!(
        "{KEY_CHECK_FILE} was missing; it is recreated, because the given keys decrypt the records"
    );
    let current = std::iter::once(sealer.current());
    remember(disk, sealer, Vec::new(), keys.into_keys().chain(current))
}

fn check(sealer: &Sealer, entry: &Entry) -> Result<(), StoreError> {
    let id = id(entry);
    let Some(key) = sealer.key(id) else {
        return Err(refuse(format!(
            "the records in this data directory are encrypted with key {id}, which was not given; \
             add its line below the first one of the encryption key file"
        )));
    };
    if opens(key, entry) {
        Ok(())
    } else {
        Err(refuse(format!(
            "encryption key {id} is not the one that this data directory was encrypted with; \
             give the right key, or choose another --data directory"
        )))
    }
}

/// Adds entries for the keys in `used` that have none, and replaces the file atomically.
fn remember(
    disk: &dyn Disk,
    sealer: &Sealer,
    mut entries: Vec<Entry>,
    used: impl IntoIterator<Item = KeyId>,
) -> Result<(), StoreError> {
    let known = entries.len();
    for new in used {
        if entries.iter().any(|entry| id(entry) == new) {
            continue;
        }
        if entries.len() >= STORAGE_KEYS_MAX {
            return Err(refuse(format!(
                "this data directory was already encrypted with {STORAGE_KEYS_MAX} keys"
            )));
        }
        let entry = sealer.key(new).and_then(|key| make(new, key));
        entries.push(entry.ok_or_else(|| StoreError::Io {
            what: "generate a nonce".to_owned(),
            source: io::Error::other(super::SealError),
        })?);
    }
    if entries.len() == known {
        return Ok(());
    }
    store(disk, &entries).map_err(|source| StoreError::Io {
        what: format!("write {KEY_CHECK_FILE}"),
        source,
    })
}

fn store(disk: &dyn Disk, entries: &[Entry]) -> io::Result<()> {
    let bytes = entries.concat();
    disk.remove(TEMPORARY)?;
    let file = disk.create(TEMPORARY)?;
    file.write_at(&[&bytes, &bytes], 0)?;
    file.sync_data()?;
    disk.rename(TEMPORARY, KEY_CHECK_FILE)?;
    disk.sync_dir("")
}

/// Reads the entries. Returns `None` if the file is missing or empty.
fn load(disk: &dyn Disk) -> Result<Option<Vec<Entry>>, StoreError> {
    let file = match disk.open(KEY_CHECK_FILE) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(unreadable(source)),
    };
    let len = usize::try_from(file.len().map_err(unreadable)?).unwrap_or(usize::MAX);
    if len == 0 {
        return Ok(None);
    }
    if len > FILE_BYTES_MAX || len % (2 * ENTRY_BYTES) != 0 {
        return Err(damaged());
    }
    let mut bytes = vec![0; len];
    file.read_at(&mut bytes, 0).map_err(unreadable)?;
    parse(&bytes).ok_or_else(damaged).map(Some)
}

/// Takes each entry from the first of its two copies that is intact.
fn parse(bytes: &[u8]) -> Option<Vec<Entry>> {
    let (first, second) = bytes.split_at_checked(bytes.len() / 2)?;
    let (first, _) = first.as_chunks::<ENTRY_BYTES>();
    let (second, _) = second.as_chunks::<ENTRY_BYTES>();
    let pairs = first.iter().zip(second);
    pairs
        .map(|pair| [pair.0, pair.1].into_iter().copied().find(is_whole))
        .collect()
}

fn is_whole(entry: &Entry) -> bool {
    let (body, _) = entry.split_at(ENTRY_BYTES - 4);
    entry.starts_with(MAGIC) && be_u32(entry, ENTRY_BYTES - 4) == Ok(crc32c::crc32c(body))
}

fn make(id: KeyId, key: &Xaes) -> Option<Entry> {
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).ok()?;
    let mut head = MAGIC.to_vec();
    head.extend_from_slice(&id.0.to_be_bytes());
    let mut text = *KNOWN;
    let tag = key.seal(&nonce, &head, &mut text)?;
    let mut entry = [&head, nonce.as_slice(), &text, &tag, &[0; 4]].concat();
    entry.extend_from_slice(&crc32c::crc32c(&entry).to_be_bytes());
    entry.try_into().ok()
}

fn opens(key: &Xaes, entry: &Entry) -> bool {
    let parts = || {
        let nonce = field::<NONCE_BYTES>(entry, 8).ok()?;
        let text = field::<8>(entry, 32).ok()?;
        let tag = field::<TAG_BYTES>(entry, 40).ok()?;
        Some((entry.get(..8)?, nonce, text, tag))
    };
    parts().is_some_and(|(head, nonce, mut text, tag)| {
        key.open(&nonce, head, &mut text, tag).is_some() && &text == KNOWN
    })
}

fn id(entry: &Entry) -> KeyId {
    KeyId(be_u32(entry, 4).unwrap_or_default())
}

fn list(entries: &[Entry]) -> String {
    let ids: Vec<String> = entries.iter().map(|entry| id(entry).to_string()).collect();
    ids.join(" and key ")
}

fn lost(what_to_do: &str) -> StoreError {
    refuse(format!(
        "{KEY_CHECK_FILE} is missing in the data directory, and {what_to_do}"
    ))
}

const fn refuse(message: String) -> StoreError {
    StoreError::Key(message)
}

fn damaged() -> StoreError {
    StoreError::Damaged(format!(
        "{KEY_CHECK_FILE} in the data directory; restore this file from a backup"
    ))
}

fn unreadable(source: io::Error) -> StoreError {
    StoreError::Io {
        what: format!("read {KEY_CHECK_FILE}"),
        source,
    }
}
