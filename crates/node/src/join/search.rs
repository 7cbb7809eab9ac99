//! Drives the machine of [`super::seeking`]: asks, looks up, waits, and joins.

use std::sync::Arc;
use std::time::Duration;

use catalog::Outcome as Taken;
use control::{Joined, NotJoined};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use model::{Clock, ClusterId};
use parking_lot::Mutex;
use redact::escape::escaped;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::seeking::{Entry, Input, Output, Rules, Seeking};
use super::sources::Sources;
use super::{Answer, PeerAddress, Question};
use crate::error::{Result, StartError};

/// Between two looks at the sources.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A person is told for whom the node waits after this time, and then whenever that changes, but not
/// more often.
const TELL_EVERY: Duration = Duration::from_secs(3);

/// The way to peers.
pub(crate) trait Asking: Send + Sync + 'static {
    /// Asks a peer who it is.
    fn ask(
        &self,
        peer: PeerAddress,
        question: Question,
    ) -> BoxFuture<'static, Result<Answer, NoAnswer>>;

    /// Asks a peer to let this node into its cluster.
    fn join(&self, peer: PeerAddress) -> BoxFuture<'static, Joined>;
}

/// Why a peer did not say who it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NoAnswer {
    /// Nobody answers there, or not now.
    Silence(String),
    /// A node is there, and one of the two does not want the other.
    Refusal(String),
}

/// How a node came to a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Found {
    /// It is to found one.
    Founder,
    /// It was let into one: what the registration brought.
    Joined(Taken),
}

/// The machine, shared by the search and by the service that answers the questions of others.
#[derive(Debug)]
pub(crate) struct Seeker {
    seeking: Mutex<Seeking>,
    question: Question,
    asked: Notify,
    clock: Arc<dyn Clock>,
}

impl Seeker {
    /// For a node that will ask this question.
    pub(crate) fn new(question: Question, rules: Rules, clock: Arc<dyn Clock>) -> Self {
        let seeking = Seeking::new(question.who, question.address.clone(), rules, clock.now());
        Self {
            seeking: Mutex::new(seeking),
            question,
            asked: Notify::new(),
            clock,
        }
    }

    /// Answers the question of another node.
    pub(crate) fn answer(&self, question: &Question) -> Option<Answer> {
        let answer = {
            let mut seeking = self.seeking.lock();
            seeking.handle(self.clock.now(), Input::Asked(question.clone()));
            seeking.answer(question)
        };
        self.asked.notify_one();
        answer
    }

    /// Whom it waits for.
    pub(crate) fn waits_for(&self) -> String {
        self.seeking.lock().waiting().to_string()
    }

    fn tell(&self, input: Input) {
        self.seeking.lock().handle(self.clock.now(), input);
    }

    fn next(&self) -> Option<Output> {
        self.seeking.lock().poll()
    }

    /// Until the machine has something to do by time.
    async fn due(&self) {
        let deadline = self.seeking.lock().deadline();
        match deadline {
            Some(deadline) => tokio::time::sleep(deadline.since(self.clock.now())).await,
            None => std::future::pending().await,
        }
    }
}

/// A search under way.
pub(crate) struct Search {
    seeker: Arc<Seeker>,
    asking: Arc<dyn Asking>,
    sources: Sources,
    asks: JoinSet<Input>,
    told: String,
}

impl Search {
    /// A search that has not begun.
    pub(crate) fn new(seeker: Arc<Seeker>, asking: Arc<dyn Asking>, sources: Sources) -> Self {
        Self {
            seeker,
            asking,
            sources,
            asks: JoinSet::new(),
            told: String::new(),
        }
    }

    /// Searches until there is a cluster, for as long as that takes.
    ///
    /// # Errors
    /// When a cluster refuses this node, or the peers belong to several.
    pub(crate) async fn run(mut self, on_wait: fn(&str)) -> Result<Found> {
        let mut look = std::pin::pin!(looks(self.sources.clone()));
        let mut tell = tokio::time::interval(TELL_EVERY);
        tell.reset();
        loop {
            while let Some(output) = self.seeker.next() {
                if let Some(found) = self.act(output).await? {
                    return Ok(found);
                }
            }
            let input = tokio::select! {
                Some(entries) = look.next() => Input::Listed(entries),
                // A question is not aborted and does not panic; if it did, the next one would tell.
                Some(heard) = self.asks.join_next() => heard.unwrap_or(Input::Tick),
                () = self.seeker.asked.notified() => Input::Tick,
                () = self.seeker.due() => Input::Tick,
                _ = tell.tick() => {
                    self.report_waiting(on_wait);
                    continue;
                }
            };
            self.seeker.tell(input);
        }
    }

    async fn act(&mut self, output: Output) -> Result<Option<Found>> {
        match output {
            Output::Ask(peer) => {
                let answer = self.asking.ask(peer.clone(), self.seeker.question.clone());
                self.asks.spawn(async move {
                    match answer.await {
                        Ok(answer) => Input::Answered(peer, answer),
                        Err(NoAnswer::Silence(why)) => Input::Silent(peer, why),
                        Err(NoAnswer::Refusal(why)) => Input::Refused(peer, why),
                    }
                });
                Ok(None)
            }
            Output::Found => Ok(Some(Found::Founder)),
            Output::Join(cluster, through) => self.join(cluster, through).await,
            Output::Torn(one, other) => Err(StartError::PeersOfSeveralClusters(one, other)),
        }
    }

    /// Asks one after the other to be let in. A peer that cannot is reported to the machine, which finds
    /// another way, or the same once more.
    async fn join(&self, cluster: ClusterId, through: Vec<PeerAddress>) -> Result<Option<Found>> {
        for peer in through {
            match self.asking.join(peer.clone()).await {
                Ok(Ok(taken)) => {
                    tracing::info!(%cluster, through = %peer, "joined a cluster");
                    return Ok(Some(Found::Joined(taken)));
                }
                Ok(Err(refusal)) => {
                    return Err(refusal.into());
                }
                Err(NotJoined::Never(why)) => {
                    return Err(StartError::JoinDenied(escaped(&why).into_owned()));
                }
                Err(NotJoined::NotNow(why)) => {
                    let why = escaped(&why).into_owned();
                    self.seeker.tell(Input::Silent(peer, why));
                }
            }
        }
        Ok(None)
    }

    fn report_waiting(&mut self, on_wait: fn(&str)) {
        let (waiting, advice) = {
            let seeking = self.seeker.seeking.lock();
            (seeking.waiting().to_string(), seeking.advice())
        };
        if waiting == self.told {
            return;
        }
        tracing::info!(%waiting, "no cluster yet");
        on_wait(&format!("{waiting}{advice}"));
        self.told = waiting;
    }
}

/// What the sources say, again and again.
fn looks(sources: Sources) -> impl futures_util::Stream<Item = Vec<Entry>> {
    futures_util::stream::unfold((sources, false), async |(sources, is_again)| {
        if is_again {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        let entries = sources.look().await;
        Some((entries, (sources, true)))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use catalog::Refusal;
    use model::{NodeId, StorageId};
    use system::SystemClock;

    use super::super::{Candidate, Stage};
    use super::*;

    /// Peers in this process.
    #[derive(Default)]
    struct Network {
        seekers: Mutex<BTreeMap<String, Arc<Seeker>>>,
        members: Mutex<BTreeMap<String, ClusterId>>,
        refuses: Option<Refusal>,
    }

    struct Way(Arc<Network>);

    impl Asking for Way {
        fn ask(
            &self,
            peer: PeerAddress,
            question: Question,
        ) -> BoxFuture<'static, Result<Answer, NoAnswer>> {
            let network = Arc::clone(&self.0);
            Box::pin(async move {
                let seeker = network.seekers.lock().get(&peer.to_string()).cloned();
                let silence = || NoAnswer::Silence("nobody is there".to_owned());
                let seeker = seeker.ok_or_else(silence)?;
                let mut answer = seeker.answer(&question).ok_or_else(silence)?;
                if let Some(cluster) = network.members.lock().get(&peer.to_string()) {
                    answer.stage = Stage::Member(*cluster);
                }
                Ok(answer)
            })
        }

        fn join(&self, _: PeerAddress) -> BoxFuture<'static, Joined> {
            let refusal = self.0.refuses.clone();
            Box::pin(async move { Ok(refusal.map_or(Ok(Taken::Done), Err)) })
        }
    }

    const LIST: [&str; 3] = ["192.0.2.0:1", "192.0.2.1:1", "192.0.2.2:1"];

    fn search(network: &Arc<Network>, n: u8) -> Search {
        let list: Vec<PeerAddress> = LIST.iter().map(|text| text.parse().unwrap()).collect();
        let me = Candidate {
            wanted: Some(NodeId(u16::from(n))),
            storage: StorageId::from_bytes([n; 16]),
        };
        let address = list[usize::from(n)].clone();
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let rules = Rules {
            bootstrap: false,
            may_stand_alone: true,
        };
        let question = Question {
            who: me,
            address: address.clone(),
        };
        let seeker = Arc::new(Seeker::new(question, rules, clock));
        let known = Arc::clone(&seeker);
        network.seekers.lock().insert(address.to_string(), known);
        let sources = Sources {
            list,
            discovery: None,
        };
        Search::new(seeker, Arc::new(Way(Arc::clone(network))), sources)
    }

    #[tokio::test]
    async fn three_that_know_each_other_have_one_founder() {
        let network = Arc::new(Network::default());
        let searches = [0, 1, 2].map(|n| {
            let (search, network) = (search(&network, n), Arc::clone(&network));
            tokio::spawn(async move {
                let found = search.run(|_| {}).await.unwrap();
                if found == Found::Founder {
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
        let found: Vec<Found> = found.into_iter().map(Result::unwrap).collect();
        let joined = Found::Joined(Taken::Done);
        assert_eq!(found, [Found::Founder, joined.clone(), joined]);
    }

    #[tokio::test]
    async fn a_refusal_ends_the_search() {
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
