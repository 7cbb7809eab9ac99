//! Reads a cluster for a backup. Nothing here modifies the cluster, or subscribes a node to a gossip topic.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use archive::contents::{DelayedMessage, SavedAccess, SavedConfinement, SavedLog, SavedTopic};
use archive::{BatchPage, ReadLogRequest, Request, Response, TopicState};
use broker_api::error::{BackupError, FetchError, Outage, TopicError};
use broker_api::{Isolation, SCHEDULED_PAGE_MAX};
use broker_partitions::log_reader::BatchVisibility;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::replica::Replica;
use broker_partitions::topic::lookup::read_failed;
use broker_partitions::topic::{GossipTopic, Topic, led_locally};
use broker_topics::log_extent::LogExtent;
use model::{Mode, NodeId, Offset, PartitionIndex, TopicId, TopicName};
use seglog::ReadError;
use sorted::{Order as _, SortedMap};
use tasks::join_all;
use tokio::time::Instant;
use tokio::time::{timeout, timeout_at};
use wire::Batch;

use crate::Backups;

const PAGE_BYTES: usize = 2 << 20;
/// The maximum time that a leader waits for its followers to commit records that it has acknowledged without them.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
const TRANSACTION_WAIT: Duration = Duration::from_secs(2);

impl Backups {
    pub(crate) async fn read_access(&self) -> Result<Response, BackupError> {
        self.refresh().await?;
        let catalog = self.node.catalog();
        Ok(Response::Access(SavedAccess {
            users: catalog.users().map(|it| catalog::User::clone(it)).collect(),
            rules: catalog.acls().cloned().collect(),
            quotas: catalog
                .quotas()
                .map(|(user, it)| (user.to_owned(), *it))
                .collect(),
            issuers: catalog
                .issuers()
                .map(|it| catalog::Issuer::clone(it))
                .collect(),
            confinements: catalog
                .confinements()
                .map(|(node, it)| SavedConfinement {
                    node,
                    topics: it.topics.clone(),
                    users: it.users.clone(),
                })
                .collect(),
        }))
    }

    pub(crate) async fn read_delayed(
        &self,
        topic: &TopicName,
        after: Option<&str>,
    ) -> Result<Response, BackupError> {
        let page = self
            .scheduler
            .list(topic, after, SCHEDULED_PAGE_MAX)
            .await?;
        let messages = page.messages.into_iter().map(|it| DelayedMessage {
            id: it.id,
            deliver_at: it.deliver_at,
            partition: it.partition,
            record: it.record,
        });
        Ok(Response::Delayed {
            messages: messages.collect(),
            next: page.next,
            is_incomplete: page.is_incomplete,
        })
    }

    /// Describes a topic in the older response format, which `hark backup` of release 0.3.0 expects.
    pub(crate) async fn describe_topic(
        &self,
        name: &TopicName,
        is_past_open: bool,
    ) -> Result<Response, BackupError> {
        let state = self.topic_state(name, is_past_open, false).await?;
        Ok(Response::Topic {
            topic: Box::new(state.topic),
            at: state.at,
            unreachable: state.unreachable,
        })
    }

    pub(crate) async fn topic_state(
        &self,
        name: &TopicName,
        is_past_open: bool,
        skips_unavailable: bool,
    ) -> Result<TopicState, BackupError> {
        self.refresh().await?;
        let current = self.topics.topic(name)?;
        let began = self.node.time();
        let mut topic = self.topics.to_saved(&current);
        let mut unreachable = Vec::new();
        let mut unavailable = Vec::new();
        for link in &mut topic.links {
            let open = self
                .topics
                .by_id(link.id)
                .ok_or_else(|| TopicError::Unknown(name.into()))?;
            if let Some(gossip) = open.as_gossip() {
                unreachable.extend(self.measure_origin_logs(&gossip, &mut link.logs).await);
                continue;
            }
            let failed = self.measure_partitions(&open, &mut link.logs, is_past_open);
            for (led, error) in failed.await {
                if !skips_unavailable {
                    return Err(error);
                }
                self.measure_survivors(&open, &led, &mut link.logs).await;
                unavailable.extend(led.into_iter().map(|it| open.partition_id(it)));
            }
        }
        unreachable.order();
        unreachable.dedup();
        self.leave_out_emptied(current.id, &mut topic);

        let deleted_at = if self.topics.has_retention(&current) {
            self.node.catalog().records_deleted_at(current.id)
        } else {
            Some(began)
        };
        Ok(TopicState {
            topic,
            at: self.node.time(),
            unreachable,
            unavailable,
            deleted_at,
        })
    }

    /// Raises the start offsets of origin logs to those in the catalog. A node that has just come back online may still
    /// have the deleted records.
    fn leave_out_emptied(&self, id: TopicId, topic: &mut SavedTopic) {
        for (index, start) in self.node.catalog().emptied_before(id) {
            let links = topic.links.iter_mut().filter(|it| it.mode == Mode::Gossip);
            for log in links.filter_map(|it| it.logs.get_mut(index.0 as usize)) {
                log.start = log.start.max(start).min(log.end);
            }
        }
    }

    /// Fills `logs` with the offset ranges that the leaders report. With `is_past_open`, the ranges extend past open
    /// transactions. Returns the partitions whose leader has not answered, with the cause.
    async fn measure_partitions(
        &self,
        topic: &Topic,
        logs: &mut [SavedLog],
        is_past_open: bool,
    ) -> Vec<(Vec<PartitionIndex>, BackupError)> {
        let mut by_leader = SortedMap::<Option<NodeId>, Vec<PartitionIndex>>::new();
        for index in topic.indexes().take(logs.len()) {
            let leader = topic.partition(index).and_then(|it| it.agreed().leader);
            by_leader.entry(leader).or_default().push(index);
        }

        let calls = by_leader.iter().map(async |(leader, led)| {
            let leader = leader.ok_or(FetchError::LeaderUnavailable(Outage::NoLeader))?;
            if !is_past_open {
                return self.bounds_at(leader, topic.id, led.clone()).await;
            }
            let ids = led.iter().map(|it| topic.partition_id(*it)).collect();
            let cuts = self.cuts_at(leader, ids).await?;
            Ok(cuts.into_iter().map(|it| it.start..it.end).collect())
        });

        let mut failed = Vec::new();
        for (bounds, led) in join_all(calls).await.into_iter().zip(by_leader.values()) {
            match bounds {
                Ok(bounds) => {
                    for (index, bounds) in led.iter().zip(bounds) {
                        if let Some(log) = logs.get_mut(index.0 as usize) {
                            log.start = bounds.start;
                            log.end = bounds.end;
                        }
                    }
                }
                Err(error) => failed.push((led.clone(), error)),
            }
        }
        failed
    }

    /// Measures the partitions whose leader does not answer. For each, uses the replica with the highest committed
    /// offset.
    async fn measure_survivors(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        logs: &mut [SavedLog],
    ) {
        let hubs = self.node.live_hubs();
        for (node, held) in self.replicas_on(&hubs, topic).await {
            for held in held
                .iter()
                .flatten()
                .filter(|it| partitions.contains(&it.index))
            {
                let end = held.held_from().unwrap_or(held.extent.end);
                let end = end.min(self.topics.span(topic, held.index).limit());
                let log = logs.get_mut(held.index.0 as usize);
                if let Some(log) = log.filter(|it| it.end < end) {
                    log.start = held.extent.start.min(end);
                    log.end = end;
                    log.holders = vec![node];
                }
            }
        }
    }

    /// Returns a topic's replicas on this node and on `others`, with `None` for a node that does not answer.
    async fn replicas_on(
        &self,
        others: &[NodeId],
        topic: &Topic,
    ) -> Vec<(NodeId, Option<Vec<LogExtent>>)> {
        let calls = others.iter().map(async |node| {
            let held = broker_read::rpc::logs(&self.remote, *node, topic.id).await;
            (*node, held.ok())
        });
        let local = topic.replicas().map(|it| LogExtent::of(&it)).collect();
        [vec![(self.node.id(), Some(local))], join_all(calls).await].concat()
    }

    /// Returns the bounds of partitions that this node leads. First waits for records that are not replicated yet to be
    /// committed, because they may already have been acknowledged under `acks=leader`.
    pub(crate) async fn led_bounds(
        &self,
        topic: TopicId,
        partitions: &[PartitionIndex],
    ) -> Result<Vec<Range<Offset>>, BackupError> {
        let topic = self.open_topic(topic)?;
        let replicas = partitions.iter().map(|index| led_locally(&topic, *index));
        let replicas = replicas.collect::<Result<Vec<_>, _>>()?;
        let ends = Vec::from_iter(replicas.iter().map(|it| it.synced_end()));
        for (replica, end) in replicas.iter().zip(ends) {
            until_committed(replica, end).await?;
        }
        let bounds = Vec::from_iter(replicas.iter().map(|it| it.start()..it.end()));
        // Without a consistent cut (see `cut.rs`), a backup ends before the oldest open transaction. Most transactions
        // end soon, so wait briefly for them.
        let until = Instant::now() + TRANSACTION_WAIT;
        for (replica, bounds) in replicas.iter().zip(&bounds) {
            let _ = timeout_at(until, replica.until(|| replica.stable_end() >= bounds.end)).await;
        }
        let stable = replicas.iter().zip(bounds);
        Ok(stable
            .map(|(replica, it)| it.start..it.end.min(replica.stable_end()))
            .collect())
    }

    /// Measures each origin log by combining its replicas on all nodes. Returns the nodes that did not answer and whose
    /// logs may have grown.
    async fn measure_origin_logs(&self, topic: &GossipTopic, logs: &mut [SavedLog]) -> Vec<NodeId> {
        let catalog = self.node.catalog();
        let mut others = self.node.others();
        others.order_by_key(|node| catalog.is_edge(*node));

        let mut unreachable = Vec::new();
        for (node, held) in self.replicas_on(&others, topic).await {
            let Some(held) = held else {
                unreachable.push(node);
                continue;
            };

            for LogExtent { index, extent, .. } in
                held.into_iter().filter(|it| it.extent.end > Offset::ZERO)
            {
                let Some(log) = logs.get_mut(index.0 as usize) else {
                    continue;
                };
                if log.holders.is_empty() {
                    log.start = extent.start;
                }
                let limit = self.topics.span(topic, index).limit();
                log.end = log.end.max(extent.end).min(limit);
                log.start = log.start.min(extent.start).min(log.end);
                log.holders.push(node);
            }
        }

        let is_closed = |node: &NodeId| {
            let slot = catalog.node(*node).map(|it| PartitionIndex(it.slot.0));
            slot.is_some_and(|slot| self.topics.span(topic, slot).is_final())
        };
        unreachable.retain(|node| !is_closed(node));
        unreachable
    }

    /// Reads a log from the first node that has an intact record at the requested offset. If no node has one, uses the
    /// response that skips the fewest offsets.
    pub(crate) async fn read_from_holders(
        &self,
        read: ReadLogRequest,
    ) -> Result<Response, BackupError> {
        let mut best = None::<(Offset, BatchPage)>;
        let mut failure = None;
        for node in &read.holders {
            match self.at_node(*node, Request::Read(read.clone())).await {
                Ok(Response::Batches(page)) if page.next <= read.from => {}
                Ok(Response::Batches(page)) if page.start <= read.from && !page.is_damaged => {
                    return Ok(Response::Batches(page));
                }
                Ok(Response::Batches(page)) => {
                    let resumes_at = if page.is_damaged {
                        page.next
                    } else {
                        page.start
                    };
                    best = best
                        .filter(|(at, _)| *at <= resumes_at)
                        .or(Some((resumes_at, page)));
                }
                other => failure = other.err().or(failure),
            }
        }
        let isolated = || BackupError::from(FetchError::LeaderUnavailable(Outage::Isolated));
        let (_, page) = best.ok_or_else(|| failure.unwrap_or_else(isolated))?;
        Ok(Response::Batches(page))
    }

    pub(crate) async fn read(
        &self,
        read: ReadLogRequest,
        isolation: Isolation,
        memory: &mut ResponseMemory,
    ) -> Result<BatchPage, BackupError> {
        let index = read.log.index;
        let topic = self
            .topics
            .by_id(read.log.topic)
            .ok_or_else(|| crate::unknown_topic(read.log))?;
        let held = topic.replica(index).filter(|_| !read.holders.is_empty());
        let replica = held.map_or_else(|| led_locally(&topic, index), Ok)?;
        let limit = self.topics.span(&topic, index).limit();

        memory.take(&self.node.budget, PAGE_BYTES).await;
        loop {
            let start = replica.start();
            let end = replica.visible_end(isolation).min(limit);
            let id = replica.id;
            let from = read.from.max(start);
            let mut page = BatchPage {
                start,
                end,
                next: from,
                ..BatchPage::default()
            };
            if from >= end {
                return Ok(page);
            }

            let pin = replica.pin_outcomes();
            match self
                .node
                .on_disk(move |store| store.read(id, from, PAGE_BYTES).map(|it| (it, pin)))
                .await?
            {
                Ok((mut batches, _pin)) => {
                    batches.retain(|it| it.header().base_offset < end);
                    page.next = batches.last().map_or(end, Batch::next_offset);
                    // Below the last stable offset, every transaction that is not aborted is committed.
                    batches.retain(|it| {
                        BatchVisibility::Published.includes(&it.header())
                            && !replica.is_aborted(&it.header())
                    });
                    page.batches = visible(&topic, &read, batches);
                }
                Err(ReadError::Damaged { at, .. }) if self.replication.repair(id, at).await => {
                    continue;
                }
                Err(ReadError::Damaged { resume_at, .. }) => {
                    page.next = resume_at;
                    page.is_damaged = true;
                }
                // Retention has moved the start.
                Err(ReadError::OutOfRange { bounds, .. }) if bounds.start > from => {
                    page.next = bounds.start;
                }
                Err(error) => return Err(read_failed(error, &topic, &replica).into()),
            }

            return Ok(page);
        }
    }
}

pub(crate) async fn until_committed(replica: &Replica, end: Offset) -> Result<(), FetchError> {
    let is_committed = || replica.end() >= end;
    let ended = replica.until(|| is_committed() || !replica.serves());
    let _ = timeout(COMMIT_TIMEOUT, ended).await;
    is_committed()
        .then_some(())
        .ok_or(FetchError::LeaderUnavailable(Outage::FollowersSilent))
}

/// Strips the batches' signatures, and drops each retried batch whose primary copy is in another origin log, as a
/// group's read would.
fn visible(topic: &Arc<Topic>, read: &ReadLogRequest, mut batches: Vec<Batch>) -> Vec<Batch> {
    batches.retain(|batch| {
        let at = (read.log.index, batch.header().base_offset);
        !topic.has_primary_copy(at, Some(&read.ends))
    });
    batches.into_iter().map(Batch::without_signature).collect()
}
