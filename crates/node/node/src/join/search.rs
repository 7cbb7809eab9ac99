//! Drives the [`super::formation`] state machine: resolves peers, sends probes, runs timers, and sends the join
//! request.

use std::sync::Arc;
use std::time::Duration;

use catalog::CommandOutcome as RegistrationOutcome;
use control::{JoinFailure, JoinResult};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use model::{Clock, ClusterId};
use parking_lot::Mutex;
use redact::escape::escaped;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::formation::{ClusterFormation, FormationRules, Input, Output, ResolvedSource};
use super::messages::{ProbeRequest, ProbeResponse};
use super::sources::PeerSources;
use crate::PeerAddress;
use crate::error::{Result, StartError};

const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between reports of what the node is waiting for, and the delay before the first report.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);

/// Sends probe and join requests. Tests replace it with an in-memory network.
pub(crate) trait JoinTransport: Send + Sync + 'static {
    fn probe(
        &self,
        peer: PeerAddress,
        request: ProbeRequest,
    ) -> BoxFuture<'static, Result<ProbeResponse, ProbeFailure>>;

    /// Sends the join request to `peer`.
    fn join(&self, peer: PeerAddress) -> BoxFuture<'static, Result<JoinResult>>;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ProbeFailure {
    Silence(String),
    /// The peer's client port responds, but its peer port does not.
    ClosedPeerPort(String),
    Refusal(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SearchOutcome {
    Founder,
    Joined(RegistrationOutcome),
}

/// The state machine, shared between the [`ClusterSearch`] and the service that responds to probes.
#[derive(Debug)]
pub(crate) struct SharedFormation {
    formation: Mutex<ClusterFormation>,
    request: ProbeRequest,
    probed: Notify,
    clock: Arc<dyn Clock>,
}

impl SharedFormation {
    pub(crate) fn new(request: ProbeRequest, rules: FormationRules, clock: Arc<dyn Clock>) -> Self {
        let formation =
            ClusterFormation::new(request.who, request.address.clone(), rules, clock.now());
        Self {
            formation: Mutex::new(formation),
            request,
            probed: Notify::new(),
            clock,
        }
    }

    pub(crate) fn respond(&self, request: &ProbeRequest) -> Option<ProbeResponse> {
        let response = {
            let mut formation = self.formation.lock();
            formation.handle(self.clock.now(), Input::Probed(request.clone()));
            formation.respond(request)
        };
        self.probed.notify_one();
        response
    }

    pub(crate) fn waits_for(&self) -> String {
        self.formation.lock().waiting()
    }

    fn handle(&self, input: Input) {
        self.formation.lock().handle(self.clock.now(), input);
    }

    fn next(&self) -> Option<Output> {
        self.formation.lock().poll()
    }

    async fn due(&self) {
        let deadline = self.formation.lock().deadline();
        match deadline {
            Some(deadline) => tokio::time::sleep(deadline.since(self.clock.now())).await,
            None => std::future::pending().await,
        }
    }
}

pub(crate) struct ClusterSearch {
    seeker: Arc<SharedFormation>,
    transport: Arc<dyn JoinTransport>,
    sources: PeerSources,
    probes: JoinSet<Input>,
    reported: String,
}

impl ClusterSearch {
    pub(crate) fn new(
        seeker: Arc<SharedFormation>,
        transport: Arc<dyn JoinTransport>,
        sources: PeerSources,
    ) -> Self {
        Self {
            seeker,
            transport,
            sources,
            probes: JoinSet::new(),
            reported: String::new(),
        }
    }

    /// Runs, without a timeout, until the node has joined a cluster or must found one. Fails if a cluster rejects the
    /// node, or if the peers belong to several clusters.
    pub(crate) async fn run(mut self, on_wait: fn(&str)) -> Result<SearchOutcome> {
        let mut lookup = std::pin::pin!(lookups(self.sources.clone()));
        let mut report = tokio::time::interval(REPORT_INTERVAL);
        report.reset();
        loop {
            while let Some(output) = self.seeker.next() {
                if let Some(found) = self.act(output).await? {
                    return Ok(found);
                }
            }
            let input = tokio::select! {
                Some(entries) = lookup.next() => Input::Listed(entries),
                // Probe tasks are never aborted and should not panic. A failed task counts as a tick.
                Some(heard) = self.probes.join_next() => heard.unwrap_or(Input::Tick),
                () = self.seeker.probed.notified() => Input::Tick,
                () = self.seeker.due() => Input::Tick,
                _ = report.tick() => {
                    self.report_waiting(on_wait);
                    continue;
                }
            };
            self.seeker.handle(input);
        }
    }

    async fn act(&mut self, output: Output) -> Result<Option<SearchOutcome>> {
        match output {
            Output::Probe(peer) => {
                let response = self
                    .transport
                    .probe(peer.clone(), self.seeker.request.clone());
                self.probes.spawn(async move {
                    match response.await {
                        Ok(response) => Input::Responded(peer, response),
                        Err(ProbeFailure::Silence(why)) => Input::Silent(peer, why),
                        Err(ProbeFailure::ClosedPeerPort(why)) => Input::ClosedPeerPort(peer, why),
                        Err(ProbeFailure::Refusal(why)) => Input::Refused(peer, why),
                    }
                });
                Ok(None)
            }
            Output::Found => Ok(Some(SearchOutcome::Founder)),
            Output::Join(cluster, through) => self.join(cluster, through).await,
            Output::SeveralClusters(one, other) => {
                Err(StartError::PeersOfSeveralClusters(one, other))
            }
        }
    }

    /// Sends the join request to each member in turn. Temporary failures go back to the state machine, which retries.
    async fn join(
        &self,
        cluster: ClusterId,
        through: Vec<PeerAddress>,
    ) -> Result<Option<SearchOutcome>> {
        for peer in through {
            match self.transport.join(peer.clone()).await? {
                Ok(Ok(outcome)) => {
                    tracing::info!(%cluster, through = %peer, "joined a cluster");
                    return Ok(Some(SearchOutcome::Joined(outcome)));
                }
                Ok(Err(refusal)) => return Err(refusal.into()),
                Err(JoinFailure::Never(why)) => {
                    return Err(StartError::JoinDenied(escaped(&why).into_owned()));
                }
                Err(JoinFailure::NotNow(why)) => {
                    let why = escaped(&why).into_owned();
                    self.seeker.handle(Input::Silent(peer, why));
                }
            }
        }
        Ok(None)
    }

    fn report_waiting(&mut self, on_wait: fn(&str)) {
        let (waiting, advice, own) = {
            let formation = self.seeker.formation.lock();
            let own = formation.address_to_list();
            let own = own.map(|it| format!("; this node's peer address is {it}"));
            (formation.waiting(), formation.advice(), own)
        };
        if waiting == self.reported {
            return;
        }
        tracing::info!(%waiting, "no cluster yet");
        on_wait(&format!("{waiting}{advice}{}", own.unwrap_or_default()));
        self.reported = waiting;
    }
}

fn lookups(sources: PeerSources) -> impl futures_util::Stream<Item = Vec<ResolvedSource>> {
    futures_util::stream::unfold((sources, false), async |(sources, is_repeat)| {
        if is_repeat {
            tokio::time::sleep(LOOKUP_INTERVAL).await;
        }
        let entries = sources.lookup().await;
        Some((entries, (sources, true)))
    })
}

#[cfg(test)]
mod tests {

    use catalog::Refusal;
    use model::{NodeId, StorageId};
    use sorted::SortedMap;
    use system::SystemClock;

    use super::*;
    use crate::join::messages::{Candidate, Stage};

    #[derive(Default)]
    struct Network {
        seekers: Mutex<SortedMap<String, Arc<SharedFormation>>>,
        members: Mutex<SortedMap<String, ClusterId>>,
        refuses: Option<Refusal>,
    }

    struct MemoryTransport(Arc<Network>);

    impl JoinTransport for MemoryTransport {
        fn probe(
            &self,
            peer: PeerAddress,
            request: ProbeRequest,
        ) -> BoxFuture<'static, Result<ProbeResponse, ProbeFailure>> {
            let network = Arc::clone(&self.0);
            Box::pin(async move {
                let seeker = network.seekers.lock().get(&peer.to_string()).cloned();
                let silence = || ProbeFailure::Silence("unreachable".to_owned());
                let seeker = seeker.ok_or_else(silence)?;
                let mut response = seeker.respond(&request).ok_or_else(silence)?;
                if let Some(cluster) = network.members.lock().get(&peer.to_string()) {
                    response.stage = Stage::Member(*cluster);
                }
                Ok(response)
            })
        }

        fn join(&self, _: PeerAddress) -> BoxFuture<'static, Result<JoinResult>> {
            let refusal = self.0.refuses.clone();
            Box::pin(async move { Ok(Ok(refusal.map_or(Ok(RegistrationOutcome::Done), Err))) })
        }
    }

    const LIST: [&str; 3] = ["192.0.2.0:1", "192.0.2.1:1", "192.0.2.2:1"];

    fn search(network: &Arc<Network>, n: u8) -> ClusterSearch {
        let list: Vec<PeerAddress> = LIST.iter().map(|text| text.parse().unwrap()).collect();
        let me = Candidate {
            wanted: Some(NodeId(u16::from(n))),
            storage: StorageId::from_bytes([n; 16]),
        };
        let address = list[usize::from(n)].clone();
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let rules = FormationRules {
            bootstrap: false,
            may_stand_alone: true,
            joins_only: false,
        };
        let request = ProbeRequest {
            who: me,
            address: address.clone(),
        };
        let seeker = Arc::new(SharedFormation::new(request, rules, clock));
        let known = Arc::clone(&seeker);
        network.seekers.lock().insert(address.to_string(), known);
        let sources = PeerSources {
            list,
            discovery: None,
        };
        let transport = Arc::new(MemoryTransport(Arc::clone(network)));
        ClusterSearch::new(seeker, transport, sources)
    }

    #[tokio::test]
    async fn three_connected_nodes_have_one_founder() {
        let network = Arc::new(Network::default());
        let searches = [0, 1, 2].map(|n| {
            let search = search(&network, n);
            let network = Arc::clone(&network);
            tokio::spawn(async move {
                let found = search.run(|_| {}).await.unwrap();
                if found == SearchOutcome::Founder {
                    let address = LIST[usize::from(n)].to_owned();
                    network
                        .members
                        .lock()
                        .insert(address, ClusterId::from_bytes([n; 16]));
                }
                found
            })
        });
        let found = futures_util::future::join_all(searches).await;
        let found: Vec<SearchOutcome> = found.into_iter().map(Result::unwrap).collect();
        let joined = SearchOutcome::Joined(RegistrationOutcome::Done);
        assert_eq!(found, [SearchOutcome::Founder, joined.clone(), joined]);
    }

    #[tokio::test]
    async fn the_search_for_a_cluster_fails_when_a_member_refuses_the_node() {
        let network = Arc::new(Network {
            refuses: Some(Refusal::Removed(NodeId(1))),
            ..Network::default()
        });
        let cluster = ClusterId::from_bytes([9; 16]);
        network.members.lock().insert(LIST[0].to_owned(), cluster);
        let _member = search(&network, 0);
        let failure = search(&network, 1).run(|_| {}).await.unwrap_err();
        assert!(matches!(failure, StartError::Refused(_)));
        assert!(failure.to_string().contains("removed"), "{failure}");
    }
}
