//! Cluster formation: a pure state machine that decides whether a new node founds a cluster or joins one.
//!
//! The node probes every peer that it knows: configured peers, nodes that probed it, and nodes that those report. If
//! any peer is a member, the node joins that cluster. Otherwise, once all peers have responded, the lowest candidate
//! founds the cluster. Candidates are ordered by configured id, then by storage id.
//!
//! **There are never two founders.** A probe identifies its sender, so of two connected candidates at least one knows
//! the other before it decides. If neither lists the other, they share a peer, which reports the earlier caller to the
//! later one. The later candidate then probes the earlier one, so both compare the same two sort keys, and only one key
//! is the lowest. Peers pass on only addresses; a node's state always comes from that node itself.
//!
//! **No cluster is founded next to an existing one.** A peer that rejects the handshake may belong to a cluster, and a
//! member that cannot accept the join yet certainly does. Both block founding. `--bootstrap` allows founding only
//! despite silent peers, not in these two cases.

use std::time::Duration;

use model::limits::PEERS_SOUGHT_MAX;
use model::{ClusterId, Instant};
use sorted::{SortedMap, SortedSet};
use tasks::Backoff;

use super::messages::{Candidate, ProbeRequest, ProbeResponse, Stage};
use crate::PeerAddress;

/// The delays between probes of a peer.
const PROBES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

impl Candidate {
    fn comes_before(&self, other: &Self) -> bool {
        let key = |candidate: &Self| {
            let wanted = candidate.wanted;
            (wanted.is_none(), wanted, *candidate.storage.as_bytes())
        };
        key(self) < key(other)
    }
}

/// One configured peer, host name or discovery service, and the addresses that it resolves to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResolvedSource {
    /// The entry as configured, for messages.
    pub written: String,
    /// The addresses, or the reason why the lookup failed.
    pub addresses: Result<Vec<PeerAddress>, String>,
}

impl ResolvedSource {
    fn addresses(&self) -> impl Iterator<Item = PeerAddress> {
        self.addresses.iter().flatten().cloned()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Input {
    Tick,
    /// The latest lookup of the configured peers.
    Listed(Vec<ResolvedSource>),
    Responded(PeerAddress, ProbeResponse),
    /// The peer did not respond, or could not accept the join request yet.
    Silent(PeerAddress, String),
    /// Like `Silent`, but the peer's client port responds, so a firewall is the likely cause.
    ClosedPeerPort(PeerAddress, String),
    /// The handshake was rejected, for example because the cluster keys differ.
    Refused(PeerAddress, String),
    Probed(ProbeRequest),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Output {
    Probe(PeerAddress),
    /// Found (create) a new cluster. This is the machine's last output.
    Found,
    /// Join this cluster through any of these members.
    Join(ClusterId, Vec<PeerAddress>),
    /// These two peers belong to different clusters, so the operator must fix the peer list.
    SeveralClusters(PeerAddress, PeerAddress),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FormationRules {
    /// If true, the node founds a cluster once every peer has been probed, even if some are silent. A rejection still
    /// blocks founding.
    pub bootstrap: bool,
    /// If true, the node founds a single-node cluster when the peer list is empty or names only this node.
    pub may_stand_alone: bool,
    /// Never found a cluster.
    pub joins_only: bool,
}

#[derive(Debug)]
pub(crate) struct ClusterFormation {
    me: Candidate,
    address: PeerAddress,
    rules: FormationRules,
    list: Option<Vec<ResolvedSource>>,
    peers: SortedMap<PeerAddress, Peer>,
    probes: Vec<PeerAddress>,
    now: Instant,
    founding: bool,
    decided: bool,
    has_met_a_member: bool,
}

#[derive(Debug)]
struct Peer {
    state: PeerState,
    /// The peer's identity, if it has ever probed this node. Such a peer is kept even if no list names it.
    probed_us: Option<Candidate>,
    knows: Vec<PeerAddress>,
    /// The time of the next probe. `None` while a probe is in flight, or if the address is this node's own.
    next_probe_at: Option<Instant>,
    backoff: Backoff,
}

impl Peer {
    /// Returns the time of the next request, and doubles the delay for the one after it.
    fn back_off(&mut self, now: Instant) -> Instant {
        now.after(self.backoff.next_delay())
    }
}

#[derive(Debug, PartialEq, Eq)]
enum PeerState {
    Nothing,
    Silence(String),
    ClosedPeerPort(String),
    /// The peer rejected the handshake. A later timeout does not clear this, because the peer may only be restarting.
    Refusal(String),
    Ourselves,
    Unjoined(Candidate),
    Founding,
    Member(ClusterId),
}

impl ClusterFormation {
    pub(crate) fn new(
        me: Candidate,
        address: PeerAddress,
        rules: FormationRules,
        now: Instant,
    ) -> Self {
        Self {
            me,
            address,
            rules,
            list: None,
            peers: SortedMap::new(),
            probes: Vec::new(),
            now,
            founding: false,
            decided: false,
            has_met_a_member: false,
        }
    }

    pub(crate) fn handle(&mut self, now: Instant, input: Input) {
        self.now = now;
        match input {
            Input::Tick => {}
            Input::Listed(list) => self.on_list(list),
            Input::Responded(from, response) => self.on_response(from, response),
            Input::Silent(from, why) => self.on_silence(&from, PeerState::Silence(why)),
            Input::ClosedPeerPort(from, why) => {
                self.on_silence(&from, PeerState::ClosedPeerPort(why));
            }
            Input::Refused(from, why) => self.on_silence(&from, PeerState::Refusal(why)),
            Input::Probed(request) => self.on_probe(request),
        }
        self.queue_due_probes();
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        if self.founding || self.decided {
            return None;
        }
        if let Some(address) = self.probes.pop() {
            return Some(Output::Probe(address));
        }
        let decision = self.decide()?;
        match decision {
            Output::Found => self.founding = true,
            _ => self.decided = true,
        }
        Some(decision)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.peers
            .values()
            .filter_map(|peer| peer.next_probe_at)
            .min()
    }

    /// Returns the response to a probe that has been passed to `handle`. Returns `None` if the sender could not be
    /// recorded, because the peer table is full or the sender claims this node's address.
    pub(crate) fn respond(&self, request: &ProbeRequest) -> Option<ProbeResponse> {
        let is_me = request.who.storage == self.me.storage;
        let peer = self.peers.get(&request.address);
        let is_remembered =
            is_me || self.founding || peer.is_some_and(|peer| peer.probed_us.is_some());
        let stage = if self.founding {
            Stage::Founding
        } else {
            Stage::Unjoined
        };
        is_remembered.then(|| ProbeResponse {
            who: self.me,
            stage,
            known: self.peers.keys().cloned().collect(),
        })
    }

    /// Describes the peers that block a decision, as a text that follows "waiting for".
    pub(crate) fn waiting(&self) -> String {
        let Some(list) = &self.list else {
            return "the list of peers".to_owned();
        };

        let unresolved = list.iter().filter_map(|entry| {
            let why = entry.addresses.as_ref().err()?;
            Some(format!("{} ({why})", entry.written))
        });
        let blocking = self.peers.iter().filter_map(|(address, peer)| {
            let why = match &peer.state {
                PeerState::Nothing => "no answer yet",
                PeerState::Silence(why)
                | PeerState::ClosedPeerPort(why)
                | PeerState::Refusal(why) => why.as_str(),
                PeerState::Founding => "about to found",
                PeerState::Unjoined(_) if self.rules.joins_only => "no cluster yet",
                PeerState::Unjoined(it) if it.comes_before(&self.me) => {
                    "ready, and the first to found"
                }
                PeerState::Unjoined(_) | PeerState::Ourselves | PeerState::Member(_) => {
                    return None;
                }
            };
            Some(format!("{address} ({why})"))
        });

        match Vec::from_iter(unresolved.chain(blocking)) {
            reasons if reasons.is_empty() => "another node in its list of peers".to_owned(),
            reasons => reasons.join(", "),
        }
    }

    /// Returns a hint for the operator, to be appended to the text from `waiting`. It may be empty.
    pub(crate) fn advice(&self) -> &'static str {
        let mut peers = self.peers.values();
        if peers.any(|peer| matches!(peer.state, PeerState::ClosedPeerPort(_))) {
            return "; open each node's peer port in the firewall, for TCP and UDP";
        }

        let is_remote = |it: &PeerAddress| it.literal().is_some() && !it.is_loopback();
        let has_silent_remote = (self.peers.iter()).any(|(address, peer)| {
            is_remote(address) && matches!(peer.state, PeerState::Silence(_))
        });
        if has_silent_remote && self.address.is_loopback() && !self.rules.joins_only {
            return "; nodes on several machines need a secret: run `hark init` once, and give its file to each with --join";
        }

        let mut list = self.list.iter().flatten();
        if self.has_met_a_member || list.any(|entry| entry.addresses.is_err()) {
            return "";
        }
        match (self.cluster_may_exist(), self.rules) {
            (false, rules) if rules.joins_only && rules.bootstrap => {
                "; --bootstrap has no effect on an invited node, so check that its peers run and that their ports are open"
            }
            (false, rules) if rules.joins_only => {
                "; a first start needs the cluster, so check that its peers run and that their ports are open"
            }
            (false, rules) if !rules.bootstrap => {
                "; if there is no cluster yet, one node that is started with --bootstrap founds it at once"
            }
            (true, rules) if rules.bootstrap => {
                "; --bootstrap founds no cluster while a peer refuses this node"
            }
            _ => "",
        }
    }

    /// Returns this node's address, which other nodes must have in their peer lists to found a cluster with it. Returns
    /// `None` if this node may only join.
    pub(crate) fn address_to_list(&self) -> Option<&PeerAddress> {
        (!self.rules.joins_only).then_some(&self.address)
    }

    fn cluster_may_exist(&self) -> bool {
        let mut peers = self.peers.values();
        self.has_met_a_member || peers.any(|peer| matches!(peer.state, PeerState::Refusal(_)))
    }

    fn on_list(&mut self, list: Vec<ResolvedSource>) {
        let addresses: SortedSet<PeerAddress> =
            list.iter().flat_map(ResolvedSource::addresses).collect();
        self.list = Some(list);
        addresses.into_iter().for_each(|a| self.learn(a));
        self.prune_peers();
    }

    fn on_response(&mut self, from: PeerAddress, response: ProbeResponse) {
        let is_me = response.who.storage == self.me.storage;
        let Some(peer) = self.peers.get_mut(&from) else {
            return;
        };
        peer.state = match response.stage {
            _ if is_me => PeerState::Ourselves,
            Stage::Unjoined => PeerState::Unjoined(response.who),
            Stage::Founding => PeerState::Founding,
            Stage::Member(cluster) => PeerState::Member(cluster),
        };
        let next = peer.back_off(self.now);
        peer.next_probe_at = (!is_me).then_some(next);
        if is_me {
            return;
        }
        self.has_met_a_member |= matches!(response.stage, Stage::Member(_));
        peer.knows = response.known;
        let named = peer.knows.clone();
        named.into_iter().for_each(|a| self.learn(a));
        self.forget_moved(&from, response.who);
        self.prune_peers();
    }

    /// Handles a failed request to a peer: schedules another probe, and withdraws a decision to join.
    fn on_silence(&mut self, from: &PeerAddress, state: PeerState) {
        self.decided = false;
        if let Some(peer) = self.peers.get_mut(from) {
            let refused = matches!(peer.state, PeerState::Refusal(_));
            if !refused || matches!(state, PeerState::Refusal(_)) {
                peer.state = state;
            }
            peer.next_probe_at = Some(peer.back_off(self.now));
        }
    }

    /// Records the sender of a probe, and probes it in return without delay.
    fn on_probe(&mut self, request: ProbeRequest) {
        let ProbeRequest { who, address } = request;
        if who.storage == self.me.storage || address == self.address {
            return;
        }
        self.learn(address.clone());
        let Some(peer) = self.peers.get_mut(&address) else {
            return;
        };
        peer.probed_us = Some(who);
        peer.backoff.reset();
        if peer.next_probe_at.is_some() {
            peer.next_probe_at = Some(self.now);
        }
        self.forget_moved(&address, who);
    }

    fn learn(&mut self, address: PeerAddress) {
        if self.peers.len() >= PEERS_SOUGHT_MAX || self.peers.contains_key(&address) {
            return;
        }
        let is_me = address == self.address;
        let peer = Peer {
            state: if is_me {
                PeerState::Ourselves
            } else {
                PeerState::Nothing
            },
            probed_us: None,
            knows: Vec::new(),
            next_probe_at: (!is_me).then_some(self.now),
            backoff: PROBES,
        };
        self.peers.insert(address, peer);
    }

    /// Forgets that the node `who` has probed from other addresses, now that it appears at `to`. `prune_peers` can then
    /// drop those old addresses.
    fn forget_moved(&mut self, to: &PeerAddress, who: Candidate) {
        let is_there = |peer: &Peer| matches!(&peer.state, PeerState::Unjoined(it) if *it == who);
        for (address, peer) in &mut self.peers {
            let was_there = peer.probed_us.is_some_and(|it| it.storage == who.storage);
            if address != to && was_there && !is_there(peer) {
                peer.probed_us = None;
            }
        }
    }

    /// Drops the peers that are no longer relevant. A peer is kept if it is configured, has probed this node, or is
    /// reported by a peer that is kept.
    fn prune_peers(&mut self) {
        let listed = self.list.iter().flatten();
        let mut named: SortedSet<PeerAddress> =
            listed.flat_map(ResolvedSource::addresses).collect();
        let probed = self.peers.iter().filter(|(_, p)| p.probed_us.is_some());
        named.extend(probed.map(|(address, _)| address.clone()));
        let mut pending: Vec<PeerAddress> = named.iter().cloned().collect();
        while let Some(address) = pending.pop() {
            let peer = self.peers.get(&address);
            for known in peer.into_iter().flat_map(|peer| &peer.knows) {
                if named.insert(known.clone()) {
                    pending.push(known.clone());
                }
            }
        }
        self.peers.retain(|address, _| named.contains(address));
    }

    fn queue_due_probes(&mut self) {
        let now = self.now;
        for (address, peer) in &mut self.peers {
            if peer.next_probe_at.is_some_and(|at| at <= now) {
                peer.next_probe_at = None;
                self.probes.push(address.clone());
            }
        }
    }

    fn decide(&self) -> Option<Output> {
        let list = self.list.as_ref()?;
        if let Some(joined) = self.cluster_to_join() {
            return Some(joined);
        }
        if self.cluster_may_exist() || self.rules.joins_only {
            return None;
        }
        let others = || {
            self.peers
                .values()
                .filter(|p| p.state != PeerState::Ourselves)
        };
        if self.rules.bootstrap {
            let all_probed = others().all(|peer| peer.state != PeerState::Nothing);
            return all_probed.then_some(Output::Found);
        }
        if others().next().is_none() && !self.rules.may_stand_alone {
            return None;
        }
        let all_resolved = list.iter().all(|entry| entry.addresses.is_ok());
        let all_after_me = others().all(
            |peer| matches!(&peer.state, PeerState::Unjoined(other) if self.me.comes_before(other)),
        );
        (all_resolved && all_after_me).then_some(Output::Found)
    }

    fn cluster_to_join(&self) -> Option<Output> {
        let mut members = self
            .peers
            .iter()
            .filter_map(|(address, peer)| match peer.state {
                PeerState::Member(cluster) => Some((address, cluster)),
                _ => None,
            });
        let (first, cluster) = members.next()?;
        let mut through = vec![first.clone()];
        for (address, theirs) in members {
            if theirs != cluster {
                return Some(Output::SeveralClusters(first.clone(), address.clone()));
            }
            through.push(address.clone());
        }
        Some(Output::Join(cluster, through))
    }
}

#[cfg(test)]
mod tests;
