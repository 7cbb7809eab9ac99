//! Encryption at rest as a property of the cluster: which nodes encrypt, and which may join.
//!
//! Any member may store any topic's records, so a cluster that encrypts refuses a joining node that does not. The check
//! is not part of [`Catalog::apply`], which must give the same result on every release.

use alloc::vec::Vec;
use core::fmt;

use model::{BootId, NodeId};
use thiserror::Error;

use crate::edge::EDGE_FLAG;
use crate::version::{FLAGS_POSITION, version_of};
use crate::{Catalog, Registration};

/// The first version whose boot ids announce [`Encryption`].
const VERSION_OF_ENCRYPTION: u8 = 15;

/// A node's encryption of stored records. The discriminant is its byte in a boot id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(u8)]
pub enum Encryption {
    #[default]
    Off = 0,
    On = 1,
    /// Encryption is off, and the operator has allowed the node to join a cluster that encrypts.
    Waived = 2,
}

/// The reason why a node may not join a cluster that encrypts its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum EncryptionRefusal {
    #[error(
        "other nodes of the cluster encrypt their records, and this one would store them in the clear; give it a key with \
         --encryption-key-file or HARK_STORAGE_KEY, or accept that with --allow-unencrypted"
    )]
    NoKey,
    #[error(
        "other nodes of the cluster encrypt their records, and this release cannot confirm that it does; start the node \
         with release 0.3.0 or later"
    )]
    Unannounced,
}

/// The nodes that store records in the clear, without a waiver, although other nodes encrypt. Displays as a warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnencryptedNodes(pub Vec<NodeId>);

impl Encryption {
    /// Returns the encryption setting that is encoded in a node's boot id, or `None` if the node's release is too old
    /// to encode it.
    pub fn of(boot: BootId) -> Option<Self> {
        version_of(boot).filter(|version| *version >= VERSION_OF_ENCRYPTION)?;
        let byte = boot.as_bytes()[FLAGS_POSITION] & !EDGE_FLAG;
        let mut all = [Self::Off, Self::On, Self::Waived].into_iter();
        all.find(|it| *it as u8 == byte)
    }
}

impl Catalog {
    /// If the cluster encrypts, checks that a node with a new data directory also encrypts or has a waiver. A data
    /// directory that is already registered always passes.
    pub fn check_encryption(&self, registration: &Registration) -> Result<(), EncryptionRefusal> {
        if !self.encrypts() || self.node_of_storage(registration.storage).is_some() {
            return Ok(());
        }
        match Encryption::of(registration.boot) {
            Some(Encryption::On | Encryption::Waived) => Ok(()),
            Some(Encryption::Off) => Err(EncryptionRefusal::NoKey),
            None => Err(EncryptionRefusal::Unannounced),
        }
    }

    pub fn unencrypted_nodes(&self) -> Option<UnencryptedNodes> {
        let nodes = self.nodes().filter(|node| !node.awaits_disk);
        let nodes = nodes.filter(|node| Encryption::of(node.boot) == Some(Encryption::Off));
        let ids: Vec<NodeId> = nodes.map(|node| node.id).collect();
        (!ids.is_empty() && self.encrypts()).then_some(UnencryptedNodes(ids))
    }

    /// Returns true if any node encrypts its records.
    pub fn encrypts(&self) -> bool {
        let mut nodes = self.nodes();
        nodes.any(|node| Encryption::of(node.boot) == Some(Encryption::On))
    }
}

impl fmt::Display for UnencryptedNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("some nodes encrypt their records, but they are stored in the clear on")?;
        for (index, id) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "," };
            write!(f, "{separator} node {id}")?;
        }
        f.write_str(
            ". Replace each with a node that has a key, or restart it with --allow-unencrypted",
        )
    }
}
