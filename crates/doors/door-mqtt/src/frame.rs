//! Finds the boundaries of packets and of their fields. The codec gets only complete packets, because it would reserve memory for
//! any announced length. [`FieldReader`] is used for the checks that the codec lacks.

use bytes::{BufMut as _, BytesMut};

use crate::fault::{MALFORMED, ProtocolFault};

/// The MQTT version of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V31,
    V311,
    V5,
}

/// A fixed header (section 2.1.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FixedHeader {
    pub(crate) first_byte: u8,
    pub(crate) header_bytes: usize,
    /// The size of the whole packet, including the fixed header.
    pub(crate) bytes: usize,
}

/// A cursor over the body of a packet. Each method returns `None` if the body ends in the middle of the field.
#[derive(Debug)]
pub(crate) struct FieldReader<'a>(pub(crate) &'a mut [u8]);

impl FixedHeader {
    /// Parses the fixed header at the start of `input`. Returns `None` if the header has not arrived completely.
    pub(crate) fn parse(input: &[u8]) -> Result<Option<Self>, ProtocolFault> {
        let Some((first_byte, rest)) = input.split_first() else {
            return Ok(None);
        };
        let Some((length, size)) = variable_integer(rest) else {
            return ProtocolFault::unless(
                rest.len() < 4,
                MALFORMED,
                "the length of a packet has more than four bytes",
            )
            .map(|()| None);
        };
        Ok(Some(Self {
            first_byte: *first_byte,
            header_bytes: 1 + size,
            bytes: 1 + size + length,
        }))
    }

    pub(crate) const fn body_bytes(self) -> usize {
        self.bytes - self.header_bytes
    }

    pub(crate) const fn is_minimal(self) -> bool {
        self.header_bytes == 2 || self.body_bytes() >> (7 * (self.header_bytes - 2)) > 0
    }

    pub(crate) fn body(self, input: &mut [u8]) -> FieldReader<'_> {
        FieldReader(
            input
                .get_mut(self.header_bytes..self.bytes)
                .unwrap_or_default(),
        )
    }
}

impl<'a> FieldReader<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Option<&'a mut [u8]> {
        self.0.split_off_mut(..count)
    }

    pub(crate) fn byte(&mut self) -> Option<&'a mut u8> {
        self.0.split_off_first_mut()
    }

    /// Consumes a field with a two-byte length prefix (a string or binary data), and returns its contents.
    pub(crate) fn sized(&mut self) -> Option<&'a mut [u8]> {
        let length = u16::from_be_bytes([*self.byte()?, *self.byte()?]);
        self.take(length.into())
    }

    pub(crate) fn properties(&mut self) -> Option<Self> {
        let (length, size) = variable_integer(self.0)?;
        self.take(size)?;
        self.take(length).map(Self)
    }

    /// Changes a Message Expiry Interval of 0 in a message's properties to one second. The value 0 is valid, but the
    /// codec refuses it.
    pub(crate) fn raise_zero_expiry(mut self) -> Option<()> {
        loop {
            match *self.byte()? {
                0x01 => self.take(1),
                0x02 => {
                    let seconds = self.take(4).filter(|it| **it == [0; 4])?;
                    return seconds.last_mut().map(|it| *it = 1);
                }
                0x03 | 0x08 | 0x09 => self.sized(),
                0x18 => self.take(4),
                0x23 => self.take(2),
                0x26 => self.sized().and_then(|_| self.sized()),
                _ => None,
            }?;
        }
    }
}

pub(crate) fn put_header(to: &mut BytesMut, first_byte: u8, mut length: usize) {
    to.put_u8(first_byte);
    while length >= 0x80 {
        to.put_u8(length as u8 | 0x80);
        length >>= 7;
    }
    to.put_u8(length as u8);
}

/// Returns a Variable Byte Integer (section 1.5.5), and its size.
fn variable_integer(bytes: &[u8]) -> Option<(usize, usize)> {
    let size = bytes.iter().take(4).position(|it| it & 0x80 == 0)? + 1;
    let value = bytes
        .get(..size)?
        .iter()
        .rfold(0, |sum, it| sum << 7 | usize::from(it & 0x7F));
    Some((value, size))
}
