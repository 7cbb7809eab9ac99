//! Determines the node's id from its settings, its data directory and its certificate.
//!
//! A node's position in the peers file only suggests its id, because users edit the file. A member keeps the id in its
//! data directory, and a new node asks the cluster (`join::id_offer`).

use std::path::Path;

use catalog::Refusal;
use control::CatalogObserver;
use model::NodeId;
use peer::PeerSecurity;

use crate::error::{Result, StartError};
use crate::plan::{ClusterPlan, PeersEntry};

/// The file in the data directory that holds the node's name in the peers file.
const NAME_FILE: &str = "PEER_NAME";

impl ClusterPlan {
    /// Checks the settings against the data directory, whose control database is `state`. Returns the certificate and
    /// the cluster key.
    pub(crate) fn identify(
        &mut self,
        data: &Path,
        state: Option<&CatalogObserver>,
    ) -> Result<PeerSecurity> {
        if !self.is_edge && state.is_some_and(CatalogObserver::was_edge) {
            return Err(StartError::DirectoryOfEdgeNode);
        }
        let member = state.and_then(|state| Some((state.member()?, state.view())));
        if let Some((member, catalog)) = member {
            let id = member.raft_id.node();
            let address = catalog.node(id).map(|node| node.addresses.peer.as_str());
            self.resume_as(id, recorded_name(data).as_deref(), address)?;
        } else if self.is_id_tentative {
            self.wanted = self.wanted.filter(|id| self.site.contains(*id));
        }
        self.load_security()
    }

    /// Adopts the id that the cluster has chosen. Returns false if the node has no certificate for that id.
    pub fn select_certificate(&mut self, id: NodeId) -> bool {
        self.wanted = Some(id);
        self.is_id_tentative = false;
        self.load_security().is_ok()
    }

    /// Records the node's name in the data directory, so that a later start of this directory under a different name is
    /// refused.
    pub(crate) fn record_name(&self, data: &Path) {
        let Some(PeersEntry { name, .. }) = &self.entry else {
            return;
        };
        if recorded_name(data).as_ref() == Some(name) {
            return;
        }
        let line = format!("{name}\n");
        if let Err(error) = files::durable::replace(&data.join(NAME_FILE), line.as_bytes(), 0o600) {
            tracing::warn!(%error, "cannot write {NAME_FILE} yet");
        }
    }

    /// Adopts the id of an existing member. `name` and `address` are the name and peer address with which its data
    /// directory was last used.
    fn resume_as(&mut self, id: NodeId, name: Option<&str>, address: Option<&str>) -> Result {
        let mut is_renumbered = false;
        if let Some(entry) = &self.entry {
            let owner = entry.others.iter().find(|(other, listed)| match name {
                Some(name) => other == name,
                // Earlier releases recorded no name.
                None => self.wanted != Some(id) && address == Some(&listed.to_string()),
            });
            if let Some((owner, _)) = owner {
                let owner = owner.clone();
                let name = entry.name.clone();
                return Err(StartError::DirectoryOfOtherName { id, owner, name });
            }
            is_renumbered = self.is_id_tentative || name == Some(&entry.name);
        }
        if self.wanted.is_some_and(|wanted| wanted != id) && !is_renumbered {
            return Err(Refusal::OtherId { registered: id }.into());
        }
        self.wanted = Some(id);
        self.is_id_tentative = false;
        Ok(())
    }

    /// Loads the certificate and cluster key, and checks that the certificate belongs to this node.
    ///
    /// A new node without a fixed id adopts the id in its certificate, because peers would reject any other.
    fn load_security(&mut self) -> Result<PeerSecurity> {
        let Some(directory) = self.directory.clone() else {
            return Ok(PeerSecurity::loopback());
        };
        let security = PeerSecurity::load(&directory, self.wanted)?;
        let site = self.site;
        let Some(certified) = security.node() else {
            return Ok(security);
        };
        match self.wanted.filter(|_| !self.is_id_tentative) {
            Some(id) if id != certified => Err(StartError::CertificateOfOtherNode {
                directory,
                certified,
                id,
            }),
            None if !site.contains(certified) => {
                Err(StartError::CertificateOutsideSite { certified, site })
            }
            _ => {
                self.wanted = Some(certified);
                Ok(security)
            }
        }
    }
}

fn recorded_name(data: &Path) -> Option<String> {
    let bytes = files::durable::read_unless_empty(&data.join(NAME_FILE)).ok()??;
    Some(String::from_utf8_lossy(&bytes).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodePlan;

    #[test]
    fn a_member_keeps_its_id_unless_the_directory_is_that_of_another_name() {
        // B's position, and the name and address with which the directory of node 1 was last used.
        let cases = [
            (2, Some("B"), "b:1", true),
            (2, Some("B"), "a:1", true),
            (2, Some("renamed"), "b:1", true),
            (1, Some("A"), "a:1", false),
            (2, None, "b:1", true),
            (1, None, "a:1", true),
            (2, None, "a:1", false),
        ];
        for (position, name, address, is_accepted) in cases {
            let mut plan = NodePlan::standalone(Path::new("d")).cluster;
            plan.wanted = Some(NodeId(position));
            plan.is_id_tentative = true;
            plan.entry = Some(PeersEntry {
                file: "peers.json".into(),
                name: "B".to_owned(),
                address: "b:1".parse().unwrap(),
                others: vec![("A".to_owned(), "a:1".parse().unwrap())],
            });
            let resumed = plan.resume_as(NodeId(1), name, Some(address));
            let id = resumed.ok().and(plan.wanted);
            let expected = is_accepted.then_some(NodeId(1));
            assert_eq!(id, expected, "{position} {name:?} {address}");
        }
    }
}
