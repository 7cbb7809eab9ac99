//! The server side of calls between brokers.

mod append;

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::TopicError;
use broker_api::{Acks, ReadRequest, Start, deadline};
use broker_groups::FALLBACK_PARTITION;
use broker_nodes::directory::Profile;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::partition::extent;
use broker_partitions::topic::Topic;
use broker_partitions::topic::lookup::SearchResult;
use broker_remote::FetchSize;
use broker_remote::answer::{ReservedResponse, not_leader};
use broker_remote::message::{
    GroupRequest, GroupResponse, PartitionEpoch, Request, RequestKind, Response,
};
use broker_topics::internal::GROUPS_ID;
use bytes::Bytes;
use catalog::NEWEST_VERSION;
use futures_util::future::BoxFuture;
use model::limits::FETCH_BYTES_MAX;
use model::{Incarnation, NodeId, Offset, PartitionIndex, TopicId};
use tokio::time::timeout;

use crate::services::Services;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// A response. `Err` holds an early rejection, so that handlers can use `?`.
type HandlerResult = Result<ReservedResponse, Response>;

#[derive(Debug, Clone)]
pub struct Rpc(pub(crate) Arc<Services>);

impl Rpc {
    /// Handles a request. The caller must have authenticated `from`. Dropping the future cancels a long poll.
    pub fn answer(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes> {
        let services = Arc::clone(&self.0);
        Box::pin(async move {
            let answer = match Request::decode(request) {
                Ok(request) => services.answer(from, request).await,
                Err(error) => {
                    tracing::warn!(%from, %error, "could not decode a request from another node");
                    Response::Refused(error.to_string()).into()
                }
            };
            services.node.counts.calls.answered.add(1);
            answer.encode(from, &services.node.budget).await
        })
    }
}

impl Services {
    async fn answer(&self, from: NodeId, request: Request) -> ReservedResponse {
        let Request {
            revision,
            kind: request,
        } = request;
        // Followers are served during shutdown, so that accepted batches can still be committed.
        if self.node.is_closed()
            && !matches!(
                request,
                RequestKind::Follow { .. }
                    | RequestKind::Producers { .. }
                    | RequestKind::IdWindow { .. }
            )
        {
            return stopping().into();
        }
        if let Err(early) = self.catch_up(revision, &request).await {
            return early.into();
        }
        let answer = self.dispatch(from, request).await;
        answer.unwrap_or_else(ReservedResponse::from)
    }

    /// Waits until this node has applied the caller's catalog revision. Skips the wait if this node already leads the
    /// requested partitions, because creating a large topic can take long.
    async fn catch_up(&self, revision: u64, request: &RequestKind) -> Result<(), Response> {
        let partitions = request.partitions();
        if let Some((topic, led)) = &partitions
            && self.led_topic(*topic, led).is_ok()
        {
            return Ok(());
        }
        let reached = timeout(CATCH_UP_TIMEOUT, self.topics.applied.reached(revision)).await;
        // Only requests for partitions fail here. The rest can be served before the revision is fully applied.
        if reached.is_err() && partitions.is_some() {
            return Err(self.behind());
        }
        Ok(())
    }

    #[expect(clippy::too_many_lines, reason = "one arm per request kind")]
    async fn dispatch(&self, from: NodeId, request: RequestKind) -> HandlerResult {
        Ok(match request {
            RequestKind::Fetch {
                topic,
                positions,
                max_bytes,
                max_records,
                wait,
            } => {
                let size = FetchSize {
                    max_bytes: max_bytes as usize,
                    max_records: max_records.map(|count| count as usize),
                };
                Box::pin(self.serve_fetch(from, topic, &positions, size, wait)).await?
            }
            RequestKind::Append {
                topic,
                partition,
                batches,
            } => {
                let appended = self.serve_append(topic, partition, batches, Acks::All);
                self.without_nodes(Box::pin(appended).await?).into()
            }
            RequestKind::AppendQuickly {
                topic,
                partition,
                batches,
            } => {
                let appended = self.serve_append(topic, partition, batches, Acks::Leader);
                self.without_nodes(Box::pin(appended).await?).into()
            }
            RequestKind::AppendWithNodes {
                topic,
                partition,
                batches,
                acks,
            } => {
                let appended = self.serve_append(topic, partition, batches, acks);
                Response::Receipts(Box::pin(appended).await?).into()
            }
            RequestKind::Resolve {
                topic,
                partitions,
                start,
            } => {
                let topic = self.led_topic(topic, &partitions)?;
                let resolved = Box::pin(self.serve_resolve(&topic, &partitions, &start));
                resolved.await.into()
            }
            RequestKind::Extents { topic, partitions } => {
                let topic = self.led_topic(topic, &partitions)?;
                extents(&topic, &partitions).into()
            }
            RequestKind::Poll(poll) => {
                let request = ReadRequest {
                    copy: Some(self.node.id()),
                    ..poll.into()
                };
                let polled = Box::pin(self.read.poll(request)).await;
                polled
                    .map_or_else(Response::FetchFailed, Response::Polled)
                    .into()
            }
            RequestKind::Lags { topic, partitions } => {
                let topic = self.led_topic(topic, &partitions)?;
                Response::Lags(self.admin.local_lags(&topic, indexes(&partitions))).into()
            }
            RequestKind::Last { topic, partitions } => {
                let topic = self.led_topic(topic, &partitions)?;
                let last = Box::pin(self.read.last_local(&topic, indexes(&partitions))).await;
                last.map_or_else(Response::FetchFailed, Response::Last)
                    .into()
            }
            RequestKind::Seek {
                topic,
                partition,
                key,
                before,
            } => {
                let topic = self.led_topic(topic, &[partition])?;
                let sought = self.read.seek_local(&topic, partition.index, &key, before);
                match Box::pin(sought).await {
                    Ok(SearchResult {
                        found: None,
                        before: Some(before),
                    }) => Response::Further(before),
                    Ok(sought) => Response::Last(sought.found),
                    Err(error) => Response::FetchFailed(error),
                }
                .into()
            }
            RequestKind::DeleteRecords {
                topic,
                partition,
                before,
            } => Box::pin(self.serve_delete_records(topic, partition, before)).await?,
            RequestKind::Group {
                coordinator,
                request,
            } => {
                self.check_coordinator(coordinator)?;
                // Large futures are boxed, because every request would otherwise take the memory of the largest arm.
                Box::pin(self.serve_group_request(from, coordinator.index, request)).await
            }
            RequestKind::Follow {
                session,
                copies,
                moved,
                max_bytes,
                wait,
            } => {
                let follow =
                    self.replication
                        .serve_follow(from, session, (copies, &moved), max_bytes, wait);
                Box::pin(follow).await
            }
            RequestKind::Producers { topic, partition } => {
                self.replication.serve_producers(topic, partition).into()
            }
            RequestKind::IdWindow { topic, partition } => {
                self.replication.serve_id_window(topic, partition).into()
            }
            RequestKind::Take { topic, batch, acks } => {
                let taken = Box::pin(self.publish.append_for_drained(topic, batch, acks)).await;
                let copies = taken.as_ref().map_or(0, |receipt| receipt.copies);
                let taken = taken.map(|receipt| (receipt.partition, receipt.into()));
                Response::TakenFor { taken, copies }.into()
            }
            RequestKind::TakeWithNodes { topic, batch, acks } => {
                let taken = self.publish.append_for_drained(topic, batch, acks);
                Response::Receipt(Box::pin(taken).await).into()
            }
            RequestKind::Stats => Response::Stats(Box::new(self.admin.local_stats())).into(),
            RequestKind::Replicas { topic } => {
                let (logs, followers) = self.admin.local_replicas(topic);
                Response::Replicas(logs, followers).into()
            }
            RequestKind::Ended { node, incarnation } => {
                Box::pin(self.watchdog.on_failure(node, Incarnation(incarnation))).await;
                Response::Noted.into()
            }
            RequestKind::Batches {
                topic,
                partition,
                from: start,
                to,
            } => {
                Box::pin(
                    self.replication
                        .serve_batches(from, topic, partition, start..to),
                )
                .await?
            }
            RequestKind::Push { parts } => {
                Box::pin(self.gossip.handle_push(from, parts)).await.into()
            }
            RequestKind::Tell {
                topic,
                heads,
                is_all,
            } => self.gossip.handle_heads(from, topic, &heads, is_all).into(),
            RequestKind::Pull {
                log,
                from: at,
                max_bytes,
            } => Box::pin(self.gossip.handle_pull(from, log, at, max_bytes)).await,
            RequestKind::Watch { cursors, wait } => {
                Response::Ready(Box::pin(self.read.serve_watch(cursors, wait)).await).into()
            }
            RequestKind::Await { log, end, wait } => {
                let until = deadline(wait);
                Box::pin(self.gossip.handle_await(log, end, until))
                    .await
                    .into()
            }
            RequestKind::Subscribe { topic, is_on } => {
                match Box::pin(self.gossip.subscribe_by_id(topic, is_on)).await {
                    Ok(()) => Response::Noted.into(),
                    Err(error) => Response::Refused(error.to_string()).into(),
                }
            }
            RequestKind::ChangeSubscriptions {
                node,
                topics,
                is_on,
            } => match Box::pin(self.gossip.change_subscriptions(node, &topics, is_on)).await {
                Ok(()) => Response::Profile(Ok(Profile::clone(&self.directory.own()))).into(),
                Err(TopicError::TooMany(why)) => Response::Profile(Err(why)).into(),
                Err(error) => Response::Refused(error.to_string()).into(),
            },
            RequestKind::Listeners => match self.directory.own_listeners() {
                Some(addresses) => Response::Listeners(addresses).into(),
                None => Response::Refused("its ports are not open yet".to_owned()).into(),
            },
            RequestKind::Profiles { profiles } => {
                self.directory.note_sender(from);
                match Box::pin(self.directory.receive(profiles)).await {
                    Ok(()) => Response::Noted.into(),
                    Err(error) => Response::Refused(error.to_string()).into(),
                }
            }
            RequestKind::Provisional { topic, name } => {
                match Box::pin(self.adoption.on_announcement(topic, &name)).await {
                    Ok(stage) => Response::Stage(stage).into(),
                    Err(error) => Response::Refused(error.to_string()).into(),
                }
            }
            RequestKind::Logs { topic } => {
                let topic = self.topics.gossip_by_id(topic);
                let logs = topic.map(|topic| self.gossip.local_logs(&topic));
                Response::Logs(logs.unwrap_or_default()).into()
            }
            RequestKind::Understands { version } if version <= NEWEST_VERSION => {
                Response::Noted.into()
            }
            RequestKind::Understands { version } => {
                Response::Refused(format!("it does not know version {version}")).into()
            }
            RequestKind::Health(health) => {
                Response::Health(self.watchdog.on_health(from, health)).into()
            }
            RequestKind::Survey(request) => {
                Response::Survey(Box::pin(self.groups.serve_survey(request)).await).into()
            }
            RequestKind::Scheduled(request) => {
                Response::Scheduled(Box::pin(self.scheduler.serve(request)).await).into()
            }
            RequestKind::Visits { group } => {
                Response::Visits(self.groups.activity_of(&group)).into()
            }
            RequestKind::Publishers { topic } => {
                Response::Publishers(self.publish.local_publishers(topic)).into()
            }
            RequestKind::Time => Response::Time(self.node.clock.wall()).into(),
            RequestKind::Ages { logs } => {
                Response::Ages(self.retention.ages_for_peer(&logs)).into()
            }
            RequestKind::Groups { after } => {
                let listed = self.groups.local_groups(after.as_deref(), FETCH_BYTES_MAX);
                let (mut groups, more) = Box::pin(listed).await;
                Box::pin(self.groups.add_lags(&mut groups)).await;
                Response::Groups { groups, more }.into()
            }
        })
    }

    async fn serve_delete_records(
        &self,
        topic: TopicId,
        partition: PartitionEpoch,
        before: Offset,
    ) -> HandlerResult {
        let topic = self.led_topic(topic, &[partition])?;
        let led = topic.led(partition.index);
        let led = led.ok_or_else(|| not_leader(&self.node, None))?;
        let deleted = self.admin.delete_local_records(&topic, led, before).await;
        let answer = deleted.map_or_else(Response::FetchFailed, Response::Deleted);
        Ok(answer.into())
    }

    async fn serve_fetch(
        &self,
        from: NodeId,
        topic: TopicId,
        positions: &[(PartitionEpoch, Offset)],
        size: FetchSize,
        wait: Duration,
    ) -> HandlerResult {
        let led: Vec<PartitionEpoch> = positions.iter().map(|(led, _)| *led).collect();
        let led_topic = || self.led_topic(topic, &led);
        let positions = positions.iter().map(|(led, at)| (led.index, *at)).collect();
        let mut memory = ResponseMemory::to(from);
        let parts = self
            .read
            .read_for_peer(led_topic()?, positions, size, wait, &mut memory);
        let response = Response::Fetched(parts.await.map_err(Response::FetchFailed)?);
        if self.node.is_closed() {
            // Fail during shutdown: after an empty response, the caller would fetch again in a tight loop.
            return Err(stopping());
        }
        // Leadership may have moved during the wait.
        led_topic()?;
        Ok(ReservedResponse { response, memory })
    }

    async fn serve_resolve(
        &self,
        topic: &Arc<Topic>,
        led: &[PartitionEpoch],
        start: &Start,
    ) -> Response {
        if matches!(start, Start::Cursor(_)) {
            return Response::Refused("a cursor says itself where it stands".to_owned());
        }
        let resolved = self.read.local_positions(topic, &indexes(led), start).await;
        resolved.map_or_else(Response::FetchFailed, Response::Resolved)
    }

    async fn serve_group_request(
        &self,
        from: NodeId,
        index: PartitionIndex,
        request: GroupRequest,
    ) -> ReservedResponse {
        let mut memory = ResponseMemory::to(from);
        let mut answer = self.groups.serve_group(index, request, &mut memory).await;
        if let Ok(GroupResponse::Described(group)) = &mut answer {
            Box::pin(self.groups.add_lags(std::slice::from_mut(group))).await;
        }
        let answer = answer.map(Box::new);
        let response = answer.map_or_else(Response::GroupFailed, Response::Group);
        ReservedResponse { response, memory }
    }

    /// Returns the topic if this node leads all of `partitions` in the given epochs.
    fn led_topic(
        &self,
        id: TopicId,
        partitions: &[PartitionEpoch],
    ) -> Result<Arc<Topic>, Response> {
        let topic = self
            .topics
            .by_id(id)
            .ok_or_else(|| not_leader(&self.node, None))?;
        for led in partitions {
            self.check_led(&topic, *led)?;
        }
        Ok(topic)
    }

    fn check_led(&self, topic: &Topic, led: PartitionEpoch) -> Result<(), Response> {
        let partition = topic
            .partition(led.index)
            .ok_or_else(|| not_leader(&self.node, None))?;
        let agreed = partition.agreed();
        let is_mine = agreed.leader == Some(self.node.id());
        if !is_mine || agreed.leader_epoch != led.epoch {
            return Err(not_leader(&self.node, agreed.leader));
        }
        match partition.led() {
            Some(_) => Ok(()),
            // This node is the leader, but is not ready to serve the partition.
            None => Err(match self.topics.applied.failure(topic.id) {
                Some(why) => Response::Refused(why.to_string()),
                None => self.behind(),
            }),
        }
    }

    fn check_coordinator(&self, coordinator: PartitionEpoch) -> Result<(), Response> {
        if coordinator.index == FALLBACK_PARTITION {
            return Ok(());
        }
        let catalog = self.node.catalog();
        let topic = catalog.topic_by_id(GROUPS_ID);
        let state = topic.and_then(|topic| topic.partition(coordinator.index));
        let leader = state.and_then(|state| state.leader);
        let epoch = state.map(|state| state.leader_epoch);
        match leader == Some(self.node.id()) && epoch == Some(coordinator.epoch) {
            true => Ok(()),
            false => Err(not_leader(&self.node, leader)),
        }
    }

    fn behind(&self) -> Response {
        Response::Behind {
            revision: self.topics.applied.revision(),
        }
    }
}

fn stopping() -> Response {
    Response::Refused("the node is stopping".to_owned())
}

fn indexes(led: &[PartitionEpoch]) -> Vec<PartitionIndex> {
    led.iter().map(|led| led.index).collect()
}

fn extents(topic: &Topic, led: &[PartitionEpoch]) -> Response {
    let extents = led.iter().filter_map(|led| {
        let replica = topic.led(led.index)?;
        Some((led.index, extent(&replica)))
    });
    Response::Extents(extents.collect())
}
