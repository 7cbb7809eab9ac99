//! A member's probe rounds. In each round it calls all known addresses to announce its own address, to learn those of
//! its peers, and to detect another process with the same data directory.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Node, Refusal};
use model::{ClusterId, NodeId};
use node_net::join_progress::ProbeRound;
use peer::{RejectionCode, Target};
use sorted::SortedSet;
use tokio::time::Instant;

use super::checks::{DuplicateProcess, check_accepted, ignored_refusals, missed_recovery};
use super::client::{ProbeError, probe};
use super::messages::{ProbeResponse, Stage};
use super::{ANNOUNCE_INTERVAL, CLAIM_TIMEOUT, ClusterJoin, PROBE_INTERVAL};
use crate::PeerAddress;
use crate::error::{Result, StartError};

/// Maximum time for which a restarted node that reaches a majority keeps readers waiting. A reachable majority may
/// still be unable to commit, for example on full disks.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum time for which an unresponsive configured address delays a member's probe round. A later response is
/// used in the next round.
const PORT_LOOKUP_WAIT: Duration = Duration::from_millis(250);

impl ClusterJoin {
    /// Repeatedly announces this node's address and learns those of its peers. Returns only if the node is rejected.
    pub(super) async fn announce(&self) -> StartError {
        let mut reported = SortedSet::new();
        loop {
            reported = match self.probe_round(reported).await {
                Ok(reported) => reported,
                Err(failure) => return failure,
            };
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    /// Probes all known addresses and those in `reported` once. Returns the addresses that the members report.
    pub(super) async fn probe_round(
        &self,
        reported: SortedSet<PeerAddress>,
    ) -> Result<SortedSet<PeerAddress>> {
        let configured_peers = self.configured_peers().await;
        let responses = self
            .probe_all(configured_peers.iter().cloned().chain(reported))
            .await;
        let mut readable_with = None;
        if let Some(member) = self.control.identity().member {
            let ignored = ignored_refusals(&self.control, &self.links, &responses);
            let each = responses
                .iter()
                .filter(|(_, address)| !ignored.contains(&address.to_string()));
            let each =
                each.map(|(response, address)| (response, configured_peers.contains(address)));
            check_accepted(member.cluster, self.links.is_edge(), each)?;
            readable_with = self.record_round(member.cluster, &responses).await?;
        }
        let round = responses.into_iter();
        let known = round
            .flat_map(|(response, address)| self.record_response(response, address))
            .collect();
        // Must follow `record_response`, which records the current addresses of the members.
        if let Some(members) = readable_with {
            self.admit_readers(members).await;
        }
        Ok(known)
    }

    /// Lets clients read before this process is registered, unless the local catalog may have outdated users or rights.
    ///
    /// Only the registration brings the catalog up to date. So if there are users and a majority responds, clients wait
    /// for the registration, up to [`CATCH_UP_TIMEOUT`]. They also wait if the cluster got its first user while this
    /// node was down.
    async fn admit_readers(&self, members: SortedSet<NodeId>) {
        if self.progress.is_readable() {
            return;
        }
        let voters = self.control.status().voters;
        let me = self.control.identity().node();
        if self.control.view().has_users()
            && me.is_some_and(|me| self.progress.has_majority(me, &voters))
        {
            if self.majority_since.get_or_init(Instant::now).elapsed() < CATCH_UP_TIMEOUT {
                return;
            }
            tracing::warn!(
                timeout_s = CATCH_UP_TIMEOUT.as_secs(),
                "could not catch up with the cluster in time; serving readers with the users and rules from before this start"
            );
        }
        if self.control.has_missed_first_user(members).await {
            tracing::info!(
                "the cluster got its first user while this node was down; clients wait until it has caught up"
            );
        } else {
            self.progress.set_member();
        }
    }

    async fn probe_all(
        &self,
        more: impl Iterator<Item = PeerAddress>,
    ) -> Vec<(Result<ProbeResponse, ProbeError>, PeerAddress)> {
        let request = self.request();
        let mut addresses = self.links.book().everywhere(&self.control.view());
        addresses.extend(more);
        addresses.remove(&self.address);
        let probes = addresses.into_iter().map(|address| {
            let response = probe(self.links.peers(), &address, &request);
            async move { (response.await, address) }
        });
        tasks::join_all(probes).await
    }

    /// Keeps announcing this node's address while any hub is fenced (marked as down by the controller).
    ///
    /// If both nodes have changed addresses, the fenced hub has no other way to find this node, and it may need this
    /// node's vote to register.
    pub(crate) async fn announce_to_fenced(&self) {
        let mut catalogs = self.control.watch();
        let is_any_down = |catalog: &Arc<Catalog>| catalog.hubs().any(|node| node.fenced);
        while catalogs.wait_for(is_any_down).await.is_ok() {
            self.probe_peers().await;
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Warns if this node is alone in its cluster, and a configured peer belongs to another cluster. Startup normally
    /// fails in that case, but the check misses a peer that starts at the same moment.
    pub(crate) async fn warn_of_other_cluster(&self) {
        while !self.sources.list.is_empty() && self.control.view().nodes().count() == 1 {
            let peers = self.configured_peers().await;
            for (response, address) in self.probe_all(peers.into_iter()).await {
                let rejection = response.err().and_then(|it| it.rejection);
                if rejection.is_some_and(|it| it.code == RejectionCode::OtherCluster) {
                    return tracing::warn!(
                        "the peer {address} belongs to another cluster, so it exchanges no messages with this node; to join \
                         the two, start one of them with an empty directory for --data"
                    );
                }
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Probes the hubs and the configured peers once, and records the addresses at which members respond.
    pub(crate) async fn probe_peers(&self) {
        let configured_peers = self.configured_peers().await;
        for (response, address) in self.probe_all(configured_peers.into_iter()).await {
            if let Some(rejection) = response.as_ref().err().and_then(|it| it.rejection.as_ref()) {
                self.links.note_other_cluster(rejection);
            }
            self.record_response(response, address);
        }
    }

    /// Records a round of responses that has passed [`check_accepted`].
    ///
    /// Returns the members that responded, if local data may be served. That requires that this node has been
    /// registered before, that the local catalog lists it, and that no other process has the same data directory.
    ///
    /// Fails if another process has the same data directory and is the one that the cluster has registered.
    async fn record_round(
        &self,
        mine: ClusterId,
        responses: &[(Result<ProbeResponse, ProbeError>, PeerAddress)],
    ) -> Result<Option<SortedSet<NodeId>>> {
        let identity = self.control.identity();
        let catalog = self.control.view();
        let registered = identity
            .node()
            .and_then(|id| catalog.node(id))
            .filter(|node| node.storage == identity.storage);

        let missed = responses
            .iter()
            .find_map(|(response, _)| missed_recovery(response));
        let mut round = ProbeRound {
            missed_recovery: missed.map(|rejection| rejection.reason.clone()),
            ..ProbeRound::default()
        };

        for (response, address) in responses {
            let Some(ProbeResponse { who, .. }) = member_of(mine, response) else {
                continue;
            };
            round.members.extend(who.wanted);
            if who.storage != identity.storage {
                continue;
            }
            match self
                .duplicate_at(address, registered.map(Arc::as_ref))
                .await
            {
                DuplicateProcess::Myself => {}
                DuplicateProcess::Waiting => round.duplicate = Some(address.clone()),
                DuplicateProcess::Registered(id) => {
                    let there = address.to_string();
                    return Err(Refusal::AlreadyRunning(id, there).into());
                }
            }
        }

        let may_be_read =
            identity.confirmed.is_some() && registered.is_some() && round.duplicate.is_none();
        let members = may_be_read.then(|| round.members.clone());
        self.progress.set_round(round);
        Ok(members)
    }

    /// Identifies the process at `address`, which reported this node's storage id.
    async fn duplicate_at(&self, address: &PeerAddress, known: Option<&Node>) -> DuplicateProcess {
        let there = Target::anybody(address.to_string());
        match self.links.peers().who(&there, CLAIM_TIMEOUT).await {
            Ok(claim) => DuplicateProcess::of(&claim, self.control.boot(), known),
            // The process responded a moment ago. Until it is identified, assume that it is a duplicate.
            Err(_) => DuplicateProcess::Waiting,
        }
    }

    pub(super) async fn configured_peers(&self) -> SortedSet<PeerAddress> {
        let entries = self.sources.lookup().await;
        let listed = entries.into_iter().filter_map(|entry| entry.addresses.ok());
        let translated = listed
            .flatten()
            .map(|it| self.ports.translate(it, PORT_LOOKUP_WAIT));
        tasks::join_all(translated)
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// If the response is from a member of this cluster, records its address and returns the addresses that it knows.
    fn record_response(
        &self,
        response: Result<ProbeResponse, ProbeError>,
        address: PeerAddress,
    ) -> Vec<PeerAddress> {
        let mine = self.control.identity().member;
        let Ok(ProbeResponse { who, stage, known }) = response else {
            return Vec::new();
        };
        if mine.is_none_or(|mine| stage != Stage::Member(mine.cluster)) {
            return Vec::new();
        }
        if let Some(id) = who.wanted {
            self.links
                .book()
                .add_hint(id, address, &self.control.view());
        }
        known
    }
}

fn member_of(
    mine: ClusterId,
    response: &Result<ProbeResponse, ProbeError>,
) -> Option<&ProbeResponse> {
    let response = response.as_ref().ok();
    response.filter(|response| response.stage == Stage::Member(mine))
}
