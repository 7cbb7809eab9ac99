//! The protocol version that each node supports.
//!
//! A node announces its version in its boot id: 8 random bytes, a byte of flags, [`MARKER`], and the version. So the
//! catalog records it with every registration, in bytes that earlier releases store unchanged. Their boot ids are entirely
//! random and announce nothing. See `docs/decisions/2026-12-26-versions.md`.

use model::BootId;

use crate::{Catalog, Encryption, Node};

pub const NEWEST_VERSION: u8 = 20;

/// The position in a boot id of the node's [`Encryption`], and of the mark of an edge node.
pub(crate) const FLAGS_POSITION: usize = 8;
/// Precedes the version in a boot id. A random id matches with a probability of 2⁻⁴⁸.
const MARKER: [u8; 6] = *b"hark-v";

/// Returns a boot id that keeps the first 8 bytes of `random`, and announces `encryption` and [`NEWEST_VERSION`].
pub fn new_boot_id(random: [u8; 16], encryption: Encryption) -> BootId {
    let mut bytes = random;
    let suffix = [encryption as u8]
        .into_iter()
        .chain(MARKER)
        .chain([NEWEST_VERSION]);
    for (byte, value) in bytes.iter_mut().rev().zip(suffix.rev()) {
        *byte = value;
    }
    BootId::from_bytes(bytes)
}

pub(crate) fn version_of(boot: BootId) -> Option<u8> {
    let [rest @ .., version] = boot.as_bytes();
    rest.ends_with(&MARKER).then_some(*version)
}

impl Node {
    /// Returns the version that the node announced at its last registered boot. Releases before version 10 announce
    /// none.
    pub fn announced_version(&self) -> Option<u8> {
        version_of(self.boot)
    }
}

impl Catalog {
    /// Returns whether all nodes are known to understand `version`, including those that are down.
    ///
    /// Unlike [`Self::version`], this needs no command and can become false again, when a node of an older release
    /// registers. Propose [`crate::Command::RaiseVersion`] before the first command of that version.
    pub fn all_understand(&self, version: u8) -> bool {
        self.version >= version || self.nodes_not_announcing(version).next().is_none()
    }

    /// Returns the nodes that have not announced `version` or a later one. Skips nodes whose disk was given up: the
    /// replacement is checked when it joins.
    pub fn nodes_not_announcing(&self, version: u8) -> impl Iterator<Item = &Node> {
        let nodes = self.nodes().map(AsRef::as_ref);
        nodes.filter(move |node: &&Node| {
            !node.awaits_disk && node.announced_version() < Some(version)
        })
    }
}
