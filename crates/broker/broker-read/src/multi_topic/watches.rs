//! One reader's `Watch` calls, one to each leader of its topics.
//!
//! Each leader is first asked for an immediate response, so that the fastest leader does not fill every response. If a
//! reader can join the long polls of other readers, it defers that first call until a topic is ready.

use std::time::Duration;

use broker_api::error::Outage;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use model::{NodeId, TopicId};
use sorted::{SortedMap, SortedSet};
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::ready::{ReadyTopics, TopicPositions};
use crate::SharedLeaderCalls;
use crate::progress::FIRST_RESPONSE_WAIT;

/// The positions to watch at each leader.
pub(super) type WatchedPositions<'a> = SortedMap<NodeId, Vec<(&'a TopicPositions, Cursor)>>;

/// A leader's response to a watch.
pub(super) struct WatchResponse {
    node: NodeId,
    /// True if the call was a long poll.
    has_waited: bool,
    ready: Result<Vec<TopicId>, Outage>,
}

pub(super) struct LeaderWatches<'a> {
    shared: &'a SharedLeaderCalls,
    remote: WatchedPositions<'a>,
    calls: FuturesUnordered<BoxFuture<'static, WatchResponse>>,
    /// `joined` has the leaders whose first call is deferred, because the reader has joined another reader's long poll.
    /// `silent` has the leaders whose first response is awaited.
    joined: SortedSet<NodeId>,
    silent: SortedSet<NodeId>,
}

impl<'a> LeaderWatches<'a> {
    pub(super) fn start(
        shared: &'a SharedLeaderCalls,
        remote: WatchedPositions<'a>,
        wait: Duration,
    ) -> Self {
        let leaders = Vec::from_iter(remote.keys().copied());
        let mut this = Self {
            shared,
            remote,
            calls: FuturesUnordered::new(),
            joined: SortedSet::new(),
            silent: SortedSet::new(),
        };
        for node in leaders {
            if wait > FIRST_RESPONSE_WAIT && shared.is_watching(node, &this.cursors(node), wait) {
                this.joined.insert(node);
                this.send(node, wait);
            } else {
                this.send(node, Duration::ZERO);
            }
        }
        this
    }

    /// Sends the deferred calls that ask leaders for an immediate response.
    pub(super) fn confirm(&mut self) {
        for node in std::mem::take(&mut self.joined) {
            self.send(node, Duration::ZERO);
        }
    }

    pub(super) fn have_all_responded(&self) -> bool {
        self.silent.is_empty()
    }

    /// Returns `None` if no call is in flight. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<WatchResponse> {
        self.calls.next().await
    }

    pub(super) fn handle(
        &mut self,
        response: WatchResponse,
        until: Instant,
        found: &mut ReadyTopics,
    ) {
        let node = response.node;
        if !response.has_waited {
            self.silent.remove(&node);
        }
        let wait = until.saturating_duration_since(Instant::now());
        match response.ready {
            Ok(ready) if ready.is_empty() && !wait.is_zero() => self.send(node, wait),
            Ok(ready) => found.ready.extend(ready),
            Err(why) => {
                self.joined.remove(&node);
                self.report(node, &why, found);
            }
        }
    }

    /// Reports the leaders that have not responded. For a leader whose long poll was only joined, silence does not show
    /// whether it is up, so cluster membership is consulted instead.
    pub(super) fn report_silent(&self, found: &mut ReadyTopics) {
        for node in &self.silent {
            self.report(*node, &Outage::LeaderTimeout, found);
        }
        for node in self
            .joined
            .iter()
            .filter(|it| self.shared.remote.cluster.is_down(**it))
        {
            self.report(*node, &Outage::Down(*node), found);
        }
    }

    fn send(&mut self, node: NodeId, wait: Duration) {
        self.silent.extend(wait.is_zero().then_some(node));
        let call = self.shared.watch(node, self.cursors(node), wait);
        let response = call.map(move |ready| WatchResponse {
            node,
            has_waited: !wait.is_zero(),
            ready,
        });
        self.calls.push(response.boxed());
    }

    fn cursors(&self, node: NodeId) -> Vec<Cursor> {
        let watched = self.remote.get(&node).into_iter().flatten();
        watched.map(|(_, cursor)| cursor.clone()).collect()
    }

    fn report(&self, node: NodeId, why: &Outage, found: &mut ReadyTopics) {
        for (lane, cursor) in self.remote.get(&node).into_iter().flatten() {
            let partitions = cursor.positions().iter().map(|(index, _)| *index);
            found.outages.add(&lane.topic, partitions, why);
        }
    }
}
