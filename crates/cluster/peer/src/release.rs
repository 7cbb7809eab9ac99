//! The software release that a node reports in the handshake.

use model::limits::RELEASE_BYTES_MAX;
use wire::codec::{Coded, DecodeError};

use crate::protocol::{Protocol, Reader, Writer};

/// A node's software release. Releases that speak only protocol version 1 do not report one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The version, such as `0.2.0`. Truncated to [`RELEASE_BYTES_MAX`] bytes on the wire.
    pub version: String,
    /// The newest version of catalog commands and messages that the node supports.
    pub commands: u8,
}

impl Release {
    pub fn own() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commands: catalog::NEWEST_VERSION,
        }
    }
}

/// `commands u8, length u8, the version in UTF-8`.
impl Coded<Protocol> for Release {
    fn write(&self, to: &mut Writer) {
        let end = self.version.floor_char_boundary(RELEASE_BYTES_MAX);
        let (version, _) = self.version.split_at(end);
        to.u8(self.commands)
            .u8(u8::try_from(end).unwrap_or(u8::MAX))
            .raw(version.as_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let commands = from.u8()?;
        let length = usize::from(from.u8()?);
        let is_valid = |it: &&str| length <= RELEASE_BYTES_MAX && !it.contains(char::is_control);
        let version = str::from_utf8(from.raw(length)?).ok().filter(is_valid);
        let version = version.ok_or_else(|| from.invalid("release"))?.to_owned();
        Ok(Self { version, commands })
    }
}
