//! What other nodes hold: asks the brokers that lead it.
//!
//! ```text
//! append ─► lane of the partition ─► one call at a time, with all that waits ─► outcomes
//! read   ─► who leads what, by the catalog ─► one call for each leader, all at once ─► parts
//! group  ─► partition of `__groups` ─► its leader, the coordinator ─► answer
//! ```
//!
//! A question that met a node which does not lead, or does not know yet that it does, is asked once
//! more as of a fresh catalog: such a node has done nothing. A request that was lost on a cut link is sent
//! again if it is safe to repeat ([`retry`]). A node that is known to be down is not asked at all, and calls to a node
//! that fails meanwhile end early ([`failover`]).

pub(crate) mod answer;
mod append;
mod codec;
pub(crate) mod copying;
mod failover;
mod fetches;
mod gather;
pub(crate) mod message;
mod profiles;
mod retry;
mod spread;
mod status;
#[cfg(test)]
mod tests;
pub(crate) mod version;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::{NodeId, PartitionIndex, TopicId};
use tokio::time::{Instant, timeout};

pub(crate) use self::answer::Answered;
use self::append::Lanes;
pub(crate) use self::append::too_late;
use self::failover::Suspects;
pub(crate) use self::fetches::{FetchSize, Fetches};
use self::message::{Ask, Request};
pub(crate) use self::message::{
    Copied, Followed, Following, GroupAsk, Lane, Led, Moved, Next, Pushed, Response, Session,
};
use crate::error::Outage;
use crate::node::counts::Counts;
use crate::seams::{CallError, Cluster};

/// How long a fresh catalog is waited for.
const REFRESH_PATIENCE: Duration = Duration::from_secs(2);
/// How long a question that is answered at once may take.
const ANSWER_PATIENCE: Duration = Duration::from_secs(5);
/// The same, for a node that the controller believes to be down.
const FENCED_PATIENCE: Duration = Duration::from_secs(1);
/// The most retries of a request whose route was replaced.
const REROUTED_RETRIES_MAX: usize = 2;

/// What is read of these bytes, as a request and as an answer, written again. To fuzz what is read from
/// other nodes: whatever is understood at all must come out as it went in.
#[doc(hidden)]
#[must_use]
pub fn reread(bytes: &Bytes) -> [Option<Bytes>; 2] {
    let request = Request::decode(bytes.clone());
    let response = Response::decode(bytes.clone());
    let request = request.ok().map(|request| request.encode());
    [request, response.ok().map(|response| response.encode())]
}

/// The brokers of the other nodes. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Remote {
    pub(crate) cluster: Arc<dyn Cluster>,
    lanes: Arc<Lanes>,
    suspects: Arc<Suspects>,
    counts: Arc<Counts>,
    /// The topic whose leaders coordinate the groups.
    groups_topic: TopicId,
}

/// Who is to be asked about some partitions.
#[derive(Debug, Default)]
struct Leaders {
    /// As of this revision of the catalog.
    revision: u64,
    others: BTreeMap<NodeId, Vec<Led>>,
    /// Led by nobody, or by this node, which is then about to make them.
    nobody: Vec<PartitionIndex>,
}

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// It has done nothing: it does not lead, or does not know yet that it does.
    Moved(Outage),
    /// It has done nothing: it was not reached, or did not understand.
    Unavailable(Outage),
    /// What it has done is not known.
    Unknown(Outage),
}

impl Trouble {
    pub(crate) fn into_text(self) -> String {
        self.into_cause().to_string()
    }

    pub(crate) fn into_cause(self) -> Outage {
        match self {
            Self::Moved(why) | Self::Unavailable(why) | Self::Unknown(why) => why,
        }
    }
}

impl Remote {
    pub(crate) fn new(
        cluster: Arc<dyn Cluster>,
        counts: Arc<Counts>,
        groups_topic: TopicId,
    ) -> Self {
        Self {
            cluster,
            lanes: Arc::default(),
            suspects: Arc::default(),
            counts,
            groups_topic,
        }
    }

    /// Who leads these partitions, by the newest catalog.
    fn leaders(&self, topic: TopicId, partitions: &[PartitionIndex]) -> Leaders {
        let (catalog, me) = (self.cluster.catalog(), self.cluster.me());
        let mut leaders = Leaders {
            revision: catalog.revision(),
            ..Leaders::default()
        };
        let topic = catalog.topic_by_id(topic);
        for index in partitions {
            let state = topic.and_then(|topic| topic.partition(*index));
            match state.and_then(|state| Some((state.leader?, state.leader_epoch))) {
                Some((leader, epoch)) if leader != me => {
                    let led = Led {
                        index: *index,
                        epoch,
                    };
                    leaders.others.entry(leader).or_default().push(led);
                }
                _ => leaders.nobody.push(*index),
            }
        }
        leaders
    }

    /// Who leads one partition, and as of which revision.
    fn leader(&self, topic: TopicId, index: PartitionIndex) -> Result<(NodeId, Led, u64), Trouble> {
        let leaders = self.leaders(topic, &[index]);
        let found = leaders.others.into_iter().next();
        let found = found.and_then(|(node, led)| Some((node, led.first().copied()?)));
        let (node, led) = found.ok_or_else(nobody)?;
        Ok((node, led, leaders.revision))
    }

    /// How long this node is given to answer.
    pub(crate) fn patience(&self, node: NodeId) -> Duration {
        match self.cluster.catalog().node(node) {
            Some(node) if !node.fenced => ANSWER_PATIENCE,
            _ => FENCED_PATIENCE,
        }
    }

    /// One question, and an answer that is one. A node that is known to be down is not asked.
    pub(crate) async fn ask(
        &self,
        to: NodeId,
        revision: u64,
        ask: Ask,
        patience: Duration,
    ) -> Result<Response, Trouble> {
        match self.ask_once(to, revision, ask, patience).await? {
            Response::NotLeader { leader, .. } => {
                Err(Trouble::Moved(Outage::NotLeader { node: to, leader }))
            }
            Response::Behind { revision } => {
                Err(Trouble::Moved(Outage::Behind { node: to, revision }))
            }
            Response::Refused(why) => {
                let why = Box::new(codec::parse_outage(&why));
                Err(Trouble::Unavailable(Outage::Rejected(to, why)))
            }
            answer => Ok(answer),
        }
    }

    /// The answer as it is, also one that says why there is none.
    async fn ask_once(
        &self,
        to: NodeId,
        revision: u64,
        ask: Ask,
        patience: Duration,
    ) -> Result<Response, Trouble> {
        if self.cluster.is_down(to) {
            return Err(Trouble::Unavailable(Outage::Down(to)));
        }
        let (mut request, mut timeout) = (Request { revision, ask }, patience);
        let mut retries = 0..REROUTED_RETRIES_MAX;
        let called = loop {
            let sent = Instant::now();
            self.counts.calls.sent.add(1);
            let called = tokio::select! {
                biased;
                called = self.cluster.call(to, request.encode(), timeout) => Ok(called),
                trouble = self.until_failed_over(to, &request.ask) => Err(trouble),
            };
            if !matches!(called, Ok(Ok(_))) {
                self.counts.calls.failed.add(1);
            }
            match called? {
                Err(CallError::Rerouted)
                    if request.ask.is_repeatable() && retries.next().is_some() =>
                {
                    timeout = timeout.saturating_sub(request.ask.shorten_wait(sent.elapsed()));
                }
                called => break called,
            }
        };
        let answer = called.map_err(|error| {
            let may_have_arrived = error.may_have_arrived();
            let why = Outage::Call(to, Box::new(error));
            match may_have_arrived {
                true => Trouble::Unknown(why),
                false => Trouble::Unavailable(why),
            }
        })?;
        Response::decode(answer)
            .map_err(|error| Trouble::Unknown(Outage::InvalidResponse(to, Box::new(error))))
    }

    /// Learns what the cluster has agreed on meanwhile, as far as that can be had.
    pub(crate) async fn refresh(&self) {
        // The next attempt reports what is still wrong.
        let _ = timeout(REFRESH_PATIENCE, self.cluster.fresh()).await;
    }
}

/// Nobody can be asked.
pub(crate) const fn nobody() -> Trouble {
    Trouble::Unavailable(Outage::NoLeader)
}

/// An answer to something else than what was asked.
pub(crate) const fn unfitting(to: NodeId) -> Trouble {
    Trouble::Unknown(Outage::UnexpectedResponse(to))
}

/// Why an answer is not the expected one.
fn unexpected(from: NodeId, answer: Result<Response, Trouble>) -> Outage {
    answer.err().unwrap_or_else(|| unfitting(from)).into_cause()
}
