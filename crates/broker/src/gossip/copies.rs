//! Publishers that wait until their records are on more disks than this node's.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use model::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex};
use overlay::Peer;
use tokio::time::{Instant, timeout_at};
use wire::Batch;

use super::twins::find;
use crate::api::Acks;
use crate::error::{PublishError, TopicError};
use crate::inner::Inner;
use crate::partition::Place;
use crate::remote::Response;
use crate::topic::Topic;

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

/// What the log waits for, and what comes after that.
pub(crate) fn split(acks: Acks, topic: &Topic) -> Result<(Acks, Disks), PublishError> {
    Ok(match (topic.is_gossiped, acks) {
        (false, Acks::Usual) => (Acks::All, Disks::Own),
        (false, Acks::Copies(_)) => {
            let why = "'acks=copies=N' works only with gossiped topics: use 'acks=all' and the setting 'min_isr'";
            return Err(TopicError::Setting(why.to_owned()).into());
        }
        (true, Acks::Usual) => (Acks::Leader, Disks::Own),
        (true, Acks::All) => (Acks::Leader, Disks::All),
        (true, Acks::Copies(count)) => (Acks::Leader, Disks::AtLeast(count)),
        (_, acks) => (acks, Disks::Own),
    })
}

impl Inner {
    /// Refuses to wait for more disks than there can ever be.
    pub(crate) fn check_disks(&self, topic: &Topic, disks: Disks) -> Result<(), PublishError> {
        let Disks::AtLeast(wanted) = disks else {
            return Ok(());
        };
        let mut keepers = self.keepers(topic);
        keepers.insert(self.cluster.me());
        match usize::from(wanted) > keepers.len() {
            true => {
                let (name, there) = (&topic.name, keepers.len());
                let why = format!("acks=copies={wanted}: only {there} nodes keep '{name}'");
                Err(TopicError::Setting(why).into())
            }
            false => Ok(()),
        }
    }

    /// Where a batch stands that its producer has given to another node long ago. If nowhere, this node's log is about to have it.
    pub(crate) async fn find_elsewhere(
        &self,
        topic: &Topic,
        own: PartitionIndex,
        batch: &Batch,
    ) -> Option<(PartitionIndex, Place)> {
        let (id, header) = (topic.id, batch.header());
        let log = topic.twins.note(own, &header)?;
        let found = self.on_disk(move |store| find(store, id, log, &header));
        let offset = found.await.ok()??;
        let place = Place {
            offset,
            leader_epoch: LeaderEpoch(0),
            timestamp: header.max_timestamp,
            duplicate: true,
            copies: 2,
        };
        Some((log, place))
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
            Disks::AtLeast(_) | Disks::All => match self.topics.any_by_id(log.topic) {
                Some(topic) => self.others_nearest_first(&topic),
                None => return Err(TopicError::Unknown(log.topic.to_string()).into()),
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
        Err(PublishError::OutcomeUnknown(format!(
            "it is on {there} of {} disks; the other nodes get it later",
            wanted + 1
        )))
    }

    /// Waits a moment until another node has what this one has written: it may not start again. Alone, it keeps all there is.
    pub(crate) async fn until_handed_on(&self) {
        let me = self.cluster.me();
        if self.cluster.catalog().nodes().all(|node| node.id == me) {
            return;
        }
        let until = Instant::now() + HANDED_ON_WITHIN;
        let topics = self.topics.with_internal();
        let own = topics
            .iter()
            .filter_map(|topic| topic.seat(topic.own()?)?.here());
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
    pub(crate) fn others_nearest_first(&self, topic: &Topic) -> VecDeque<NodeId> {
        let (me, members) = (Peer::from(self.cluster.me()), self.members(topic));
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
            let here = topic.seat(log.index).and_then(|seat| seat.here());
            here.map(|log| log.synced_end())
                .filter(|there| *there >= end)
        };
        let waiter = topic.waiters.wait_for([log.index]);
        loop {
            let grown = waiter.notified();
            let there = has_it();
            if there.is_some() || self.is_closed() || timeout_at(until, grown).await.is_err() {
                return Response::Taken(vec![there]);
            }
        }
    }
}
