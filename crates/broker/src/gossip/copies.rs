//! Publishers that wait until their records are on more disks than this node's.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use model::{NodeId, Offset, PartitionId};
use overlay::Peer;
use tokio::time::{Instant, timeout_at};

use super::Gossip;
use crate::error::{InvalidSetting, Outage, PublishError, TopicError, TopicRef};
use crate::remote::Response;
use crate::topic::GossipedTopic;

/// How long a node that stops waits for others.
const HANDED_ON_WITHIN: Duration = Duration::from_secs(1);

/// On how many disks a publisher wants its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disks {
    /// Whatever the log itself waits for.
    Own,
    AtLeast(u16),
    /// Those of all nodes that are up.
    All,
}

impl Gossip {
    /// Refuses to wait for more disks than there can ever be.
    pub(crate) fn check_disks(
        &self,
        topic: &GossipedTopic,
        wanted: u16,
    ) -> Result<(), PublishError> {
        let mut keepers = self.keepers(topic);
        keepers.insert(self.node.id());
        match usize::from(wanted) > keepers.len() {
            true => {
                let why = InvalidSetting::CopiesAboveNodes {
                    topic: Box::new(topic.name.clone()),
                    wanted,
                    nodes: keepers.len() as u16,
                };
                Err(TopicError::Setting(why).into())
            }
            false => Ok(()),
        }
    }

    /// Waits until other nodes have this node's log up to `end`. Gives on how many disks it is.
    pub(crate) async fn until_on_disks(
        &self,
        log: PartitionId,
        end: Offset,
        disks: Disks,
        until: Instant,
    ) -> Result<u16, PublishError> {
        let mut others = match disks {
            Disks::Own => return Ok(1),
            Disks::AtLeast(_) | Disks::All => match self.topics.gossiped_by_id(log.topic) {
                Some(topic) => self.others_nearest_first(&topic),
                None => return Err(TopicError::Unknown(TopicRef::Id(log.topic)).into()),
            },
        };
        let wanted = match disks {
            Disks::AtLeast(count) => usize::from(count).saturating_sub(1),
            _ => others.len(),
        };
        let (mut confirmed, mut asked) = (0, FuturesUnordered::new());
        while confirmed < wanted {
            while asked.len() + confirmed < wanted
                && let Some(node) = others.pop_front()
            {
                asked.push(self.remote.has(node, log, end, until));
            }
            match timeout_at(until, asked.next()).await {
                Ok(Some(has_it)) => confirmed += usize::from(has_it),
                Ok(None) | Err(_) => break,
            }
        }
        // No more than there are ids.
        let there = 1 + confirmed as u16;
        if confirmed >= wanted {
            return Ok(there);
        }
        Err(PublishError::OutcomeUnknown(Outage::NotSpread {
            disks: there,
            wanted: wanted + 1,
        }))
    }

    /// Waits a moment until another node has what this one has written: it may not start again. Alone, it keeps all there is.
    pub(crate) async fn until_handed_on(&self) {
        if self.node.others().is_empty() {
            return;
        }
        let until = Instant::now() + HANDED_ON_WITHIN;
        let topics = self.topics.gossiped();
        let own = topics.iter().filter_map(GossipedTopic::own_log);
        let handed_on = own.map(|log| {
            let another = Disks::AtLeast(2);
            self.until_on_disks(log.id, log.synced_end(), another, until)
        });
        let mut is_all = true;
        for outcome in join_all(handed_on).await {
            if let Err(why) = outcome {
                is_all = false;
                tracing::warn!(%why, "the last records of a gossiped topic are on this node only");
            }
        }
        if is_all && let Some((log, end)) = self.say_handed_on().await {
            let another = Disks::AtLeast(2);
            // Without it, the node can be removed only after another start.
            let _ = self.until_on_disks(log, end, another, until).await;
        }
    }

    /// The other nodes that keep a topic and are up: first those that this one hands its records to.
    pub(crate) fn others_nearest_first(&self, topic: &GossipedTopic) -> VecDeque<NodeId> {
        let (me, members) = (Peer::from(self.node.id()), self.members(topic));
        let levels = 1..=members.levels(me);
        let children = levels.filter_map(|level| members.across(me, level).next());
        let mut others: Vec<Peer> = children.collect();
        let rest: Vec<Peer> = members.iter().filter(|it| !others.contains(it)).collect();
        others.extend(rest.into_iter().filter(|peer| *peer != me));
        others.into_iter().filter_map(Peer::node).collect()
    }

    /// Answers once this node has a log up to `end`, or the caller has no patience left.
    pub(crate) async fn answer_await(
        &self,
        log: PartitionId,
        end: Offset,
        until: Instant,
    ) -> Response {
        let Some(topic) = self.topics.any_by_id(log.topic) else {
            return Response::Taken(vec![None]);
        };
        let has_it = || {
            let local = topic.replica(log.index);
            local
                .map(|log| log.synced_end())
                .filter(|there| *there >= end)
        };
        let waiter = topic.waiters.wait_for([log.index]);
        loop {
            let grown = waiter.notified();
            let there = has_it();
            if there.is_some() || self.node.is_closed() || timeout_at(until, grown).await.is_err() {
                return Response::Taken(vec![there]);
            }
        }
    }
}
