//! Makes a read *current*: it sees every record that was acknowledged before it began, or names the partitions in which
//! it may not. See `docs/decisions/2027-01-05-current-reads.md`.
//!
//! 1. A linearizable read of the catalog (Raft's `ReadIndex`) confirms the topic and its leaders.
//! 2. In leader mode, each leader waits until its acknowledged records are visible ([`barrier`]). In gossip mode, this
//!    node compares its logs with those of the others, and waits for what it lacks.
//!
//! Concurrent reads share both steps.

pub(crate) mod barrier;
mod late;

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage, TopicError};
use broker_api::{PartitionOutage, ReadMode, Staleness};
use broker_partitions::topic::Topic;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use model::{TopicId, TopicName};
use tokio::time::timeout;

pub use self::barrier::Barrier;
use crate::ReadService;
use crate::shared::flights::InFlightCalls;

/// The time that a read in leader mode waits for the catalog, in addition to a few round trips. It covers the election
/// of a new controller.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(3);
const CATALOG_ROUND_TRIPS: u32 = 4;

/// The rounds of confirmation that are in flight.
#[derive(Debug, Default)]
pub(crate) struct ConfirmationRounds {
    catalog: InFlightCalls<(), Result<(), Outage>>,
    topics: InFlightCalls<TopicId, Vec<PartitionOutage>>,
}

/// A topic that is about to be read.
#[derive(Debug)]
pub struct CurrentTopic {
    pub topic: Arc<Topic>,
    /// The partitions in which the read may lack acknowledged records.
    pub unavailable: Vec<PartitionOutage>,
}

impl ReadService {
    /// Waits until reads of a topic on this node see all records that were acknowledged before this call.
    pub fn await_current<'a>(
        &'a self,
        name: &'a TopicName,
        mode: ReadMode,
    ) -> BoxFuture<'a, Result<CurrentTopic, FetchError>> {
        Box::pin(async move {
            let CurrentTopic { topic, unavailable } = self.confirm_topic(name).await?;
            let topic = self.with_subscription(topic, mode).await;
            if !unavailable.is_empty() {
                return Ok(CurrentTopic { topic, unavailable });
            }

            let round = || match topic.as_gossip() {
                Some(topic) => {
                    let gossip = Arc::clone(&self.gossip);
                    async move { gossip.await_others(&topic).await }.boxed()
                }
                None => self.pass_barrier(&topic, topic.indexes().collect(), Barrier::Readable),
            };
            let rounds = &self.calls.confirmations.topics;
            let unavailable = rounds.join(topic.id, Duration::ZERO, round).await;
            Ok(CurrentTopic { topic, unavailable })
        })
    }

    /// Returns the topic that has this name according to a linearizable read of the catalog. If that read fails, returns
    /// the topic that this node knows, and in leader mode names all of its partitions as unavailable.
    pub async fn confirm_topic(&self, name: &TopicName) -> Result<CurrentTopic, FetchError> {
        // A gossip topic needs the catalog only to reveal a change of mode, and must not wait for an election.
        let max_wait = if self.topics.gossip_by_name(name).is_some() {
            let hubs = self.node.live_hubs().into_iter();
            let timeouts = hubs.map(|it| self.gossip.comparison_timeout(it));
            timeouts.max().unwrap_or_default()
        } else {
            CATALOG_TIMEOUT + self.node.farthest() * CATALOG_ROUND_TRIPS
        };
        let confirmed = timeout(max_wait, self.confirm_catalog()).await;
        let confirmed = confirmed.unwrap_or(Err(Outage::ClusterTimeout));

        let topic = self.topic_to_read(name, ReadMode::Passive).await?;
        let unavailable = match confirmed {
            _ if !topic.needs_leaders() => Vec::new(),
            Ok(()) => self.awaited_late_messages(&topic).await,
            Err(cause) => {
                let why = Staleness::Unconfirmed(cause);
                let all = topic.indexes();
                all.map(|index| topic.unavailable(index, &why)).collect()
            }
        };
        Ok(CurrentTopic { topic, unavailable })
    }

    /// Waits until this node has applied every change of the catalog that was committed before this call.
    pub async fn confirm_catalog(&self) -> Result<(), Outage> {
        if !self.node.cluster.has_majority() {
            return Err(Outage::NoMajority);
        }
        let round = || {
            let topics = Arc::clone(&self.topics);
            async move { topics.refresh().await.map_err(cause_of) }.boxed()
        };
        let rounds = &self.calls.confirmations.catalog;
        rounds.join((), Duration::ZERO, round).await
    }
}

fn cause_of(error: TopicError) -> Outage {
    match error {
        TopicError::Unavailable(cause) => cause,
        other => other.into(),
    }
}
