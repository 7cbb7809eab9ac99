//! A buffered scan over the batches of a segment file.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use model::Offset;
use wire::batch::HEADER_BYTES;

use crate::DiskFile;

use super::buffers::ReadBuffer;
use super::stored::{ChecksumSeed, STORED_HEADER_BYTES, StoredHeader, StoredHeaderBytes};

/// The read size when searching for the next valid header after corruption.
const SEARCH_BYTES: usize = 256 * 1024;

/// The read size for small batches. Their checksums are verified while the bytes are still in the processor's cache.
const STEP_BYTES: usize = 256 * 1024;
/// A batch of at least this size is read alone, into a buffer of its own.
const ALONE_FROM_BYTES: usize = 64 * 1024;
/// Only a read of at least this size can *stream*: it is made in one call, and then evicts its pages from the page
/// cache.
const STREAM_FROM_BYTES: usize = 1 << 20;
/// The maximum number of read-ahead bytes to keep for the next read. A larger remainder is read from disk again.
const LEFTOVER_BYTES_MAX: usize = 256 * 1024;

/// A scan of one segment, with the most recently read bytes as its buffer.
#[derive(Debug)]
pub(super) struct Scan {
    file: Arc<dyn DiskFile>,
    seed: ChecksumSeed,
    offsets: Range<Offset>,
    /// The valid length of the file.
    end: u64,
    want: usize,
    streams: bool,
    buffer: Bytes,
    buffer_at: u64,
}

impl Scan {
    /// The read size for scans that need only headers. Small batches share a read, and large ones are skipped.
    pub(super) const HEADERS: usize = 16 * 1024;

    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        seed: ChecksumSeed,
        offsets: Range<Offset>,
        end: u64,
        want: usize,
    ) -> Self {
        Self {
            file,
            seed,
            offsets,
            end,
            want,
            streams: false,
            buffer: Bytes::new(),
            buffer_at: 0,
        }
    }

    /// Prepares to read whole batches. If `streams` is set, a large read is made in one call, and evicts its pages from
    /// the page cache.
    ///
    /// All other reads are made in steps. The first step is small, because it only has to find a header.
    pub(super) fn for_batches(mut self, streams: bool) -> Self {
        self.streams = streams && self.want >= STREAM_FROM_BYTES;
        if !self.streams {
            self.want = self.want.min(Self::HEADERS);
        }
        self
    }

    /// Sets the size of the next read for the batch of `header`. `left` is the number of bytes that the caller still wants,
    /// counted from the start of that batch.
    pub(super) fn size_step(&mut self, header: &StoredHeader, left: u64) {
        if !self.streams {
            self.want = match STORED_HEADER_BYTES + header.length as usize {
                stored @ ALONE_FROM_BYTES.. => stored + STORED_HEADER_BYTES,
                _ => STEP_BYTES.min(usize::try_from(left).unwrap_or(usize::MAX)),
            };
        }
    }

    pub(super) fn with(mut self, position: u64, bytes: Bytes) -> Self {
        self.buffer = bytes;
        self.buffer_at = position;
        self
    }

    /// Returns the bytes that a streaming scan read beyond `position`. They are copied, because the returned batches
    /// own the buffer.
    pub(super) fn leftover(&self, position: u64) -> Option<Bytes> {
        let left = self.buffer.get(self.in_buffer(position)..)?;
        let worth_it = self.streams && left.len() <= LEFTOVER_BYTES_MAX;
        (worth_it && !left.is_empty()).then(|| Bytes::copy_from_slice(left))
    }

    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    /// Reads the header at `position`. Returns `None` if it is corrupt or implausible for this segment.
    pub(super) fn header(&mut self, position: u64) -> io::Result<Option<StoredHeader>> {
        if !self.load(position, STORED_HEADER_BYTES)? {
            return Ok(None);
        }
        Ok(self.decode(position))
    }

    /// Returns the unverified frame of the header at `position`, as a slice of the buffer. Returns `None` if the file
    /// is too short.
    pub(super) fn frame(
        &mut self,
        position: u64,
        header: &StoredHeader,
    ) -> io::Result<Option<Bytes>> {
        let stored = STORED_HEADER_BYTES + header.length as usize;
        if !self.load(position, stored)? {
            return Ok(None);
        }
        let from = self.in_buffer(position);
        Ok(Some(
            self.buffer.slice(from + STORED_HEADER_BYTES..from + stored),
        ))
    }

    /// Returns the first valid header at or after `position`.
    pub(super) fn next_from(&mut self, position: u64) -> io::Result<Option<(u64, StoredHeader)>> {
        match self.header(position)? {
            Some(header) => Ok(Some((position, header))),
            None => self.next_after(position),
        }
    }

    /// Searches byte by byte for the first valid header after the corrupt one at `position`.
    pub(super) fn next_after(&mut self, position: u64) -> io::Result<Option<(u64, StoredHeader)>> {
        let want = std::mem::replace(&mut self.want, SEARCH_BYTES);
        let found = self.search(position + 1);
        self.want = want;
        found
    }

    fn search(&mut self, from: u64) -> io::Result<Option<(u64, StoredHeader)>> {
        let mut position = from;
        while position + STORED_HEADER_BYTES as u64 <= self.end {
            if !self.load(position, STORED_HEADER_BYTES)? {
                return Ok(None);
            }
            if let Some(header) = self.decode(position) {
                return Ok(Some((position, header)));
            }
            position += 1;
        }
        Ok(None)
    }

    /// Decodes a buffered header, and checks that its batch lies within the segment's length and offsets.
    fn decode(&self, position: u64) -> Option<StoredHeader> {
        let bytes: &StoredHeaderBytes =
            self.buffer.get(self.in_buffer(position)..)?.first_chunk()?;
        let header = StoredHeader::decode(bytes, self.seed)?;
        let plausible = header.length as usize >= HEADER_BYTES
            && position + header.stored_bytes() <= self.end
            && header.base >= self.offsets.start
            && header.last < self.offsets.end;
        plausible.then_some(header)
    }

    fn in_buffer(&self, position: u64) -> usize {
        usize::try_from(position.saturating_sub(self.buffer_at)).unwrap_or(usize::MAX)
    }

    /// Ensures that the buffer holds `bytes` bytes at `position`. Returns false if the file is too short.
    fn load(&mut self, position: u64, bytes: usize) -> io::Result<bool> {
        let begins = position >= self.buffer_at;
        if begins && self.buffer.len().saturating_sub(self.in_buffer(position)) >= bytes {
            return Ok(true);
        }
        if self
            .end
            .checked_sub(position)
            .is_none_or(|left| left < bytes as u64)
        {
            return Ok(false);
        }

        // Reuse the buffered bytes, so that reads stay strictly sequential and trigger the kernel's readahead.
        let buffered = self
            .buffer
            .get(self.in_buffer(position)..)
            .filter(|_| begins)
            .unwrap_or_default();
        let read_from = position + buffered.len() as u64;
        let left = usize::try_from(self.end - read_from).unwrap_or(usize::MAX);
        let read = left.min(self.want.max(bytes).saturating_sub(buffered.len()));
        let mut buffer = ReadBuffer::new(buffered.len() + read);
        let (front, rest) = buffer.as_mut().split_at_mut(buffered.len());
        front.copy_from_slice(buffered);

        let result = if self.streams {
            self.file.stream_from(rest, read_from)
        } else {
            self.file.read_at(rest, read_from)
        };
        match result {
            Ok(()) => {}
            // The file is shorter than the checkpoint says, but may still hold the requested bytes.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return self.load_less(position, bytes);
            }
            Err(error) => return Err(error),
        }

        self.buffer = buffer.freeze();
        self.buffer_at = position;
        Ok(true)
    }

    fn load_less(&mut self, position: u64, bytes: usize) -> io::Result<bool> {
        let mut buffer = vec![0; bytes];
        match self.file.read_at(&mut buffer, position) {
            Ok(()) => {
                self.buffer = Bytes::from(buffer);
                self.buffer_at = position;
                Ok(true)
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error),
        }
    }
}
