//! Answers the brokers of other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::NEWEST_VERSION;
use futures_util::future::BoxFuture;
use model::limits::FETCH_BYTES_MAX;
use model::{Incarnation, NodeId, Offset, PartitionIndex, TopicId};
use tokio::time::timeout;
use wire::Batch;

use crate::api::{Acks, ReadRequest, Start, deadline};
use crate::directory::Profile;
use crate::error::{PublishError, TopicError};
use crate::groups::FALLBACK_PARTITION;
use crate::node::budget::AnswerMemory;
use crate::partition::extent;
use crate::remote::FetchSize;
use crate::remote::answer::{Answered, not_leader};
use crate::remote::message::receipt::PeerReceipt;
use crate::remote::message::{Ask, GroupAnswer, GroupAsk, Led, Request, Response};
use crate::services::Services;
use crate::topic::Topic;
use crate::topic::lookup::Sought;
use crate::topics::internal::GROUPS_ID;

/// How long this node has to learn what a caller knows already.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(2);

/// The answer to a question, or the one that ends it early.
type Answer = Result<Answered, Response>;

/// The broker as other nodes call it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Rpc(pub(crate) Arc<Services>);

impl Rpc {
    /// Answers a request. The caller has verified that it comes from `from`. Dropping the future cancels a wait.
    pub fn answer(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes> {
        let services = Arc::clone(&self.0);
        Box::pin(async move {
            let answer = match Request::decode(request) {
                Ok(request) => services.answer(from, request).await,
                Err(error) => {
                    tracing::warn!(%from, %error, "an invalid request");
                    Response::Refused(error.to_string()).into()
                }
            };
            services.node.counts.calls.answered.add(1);
            answer.encode(from, &services.node.budget).await
        })
    }
}

impl Services {
    async fn answer(&self, from: NodeId, request: Request) -> Answered {
        let Request { revision, ask } = request;
        // Followers are answered to the end: what was taken is acknowledged once they have it.
        if self.node.is_closed() && !matches!(ask, Ask::Follow { .. } | Ask::Producers { .. }) {
            return stopping().into();
        }
        if let Err(early) = self.catch_up(revision, &ask).await {
            return early.into();
        }
        let answer = self.answer_ask(from, ask).await;
        answer.unwrap_or_else(Answered::from)
    }

    /// Learns what the caller knows already, where that is needed: to make a large topic takes long, and
    /// what this node leads already is answered for meanwhile.
    async fn catch_up(&self, revision: u64, ask: &Ask) -> Result<(), Response> {
        let partitions = ask.partitions();
        if let Some((topic, led)) = &partitions
            && self.led_topic(*topic, led).is_ok()
        {
            return Ok(());
        }
        let reached = timeout(CATCH_UP_PATIENCE, self.topics.applied.reached(revision)).await;
        // Who coordinates a group stands in the catalog, however much is still to be made of that.
        if reached.is_err() && partitions.is_some() {
            return Err(self.behind());
        }
        Ok(())
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each question")]
    async fn answer_ask(&self, from: NodeId, ask: Ask) -> Answer {
        Ok(match ask {
            Ask::Fetch {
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
                Box::pin(self.answer_fetch(from, topic, &positions, size, wait)).await?
            }
            Ask::Append {
                topic,
                partition,
                batches,
            } => {
                let appended = self.answer_append(topic, partition, batches, Acks::All);
                Box::pin(appended).await?
            }
            Ask::AppendQuickly {
                topic,
                partition,
                batches,
            } => {
                let appended = self.answer_append(topic, partition, batches, Acks::Leader);
                Box::pin(appended).await?
            }
            Ask::Resolve {
                topic,
                partitions,
                start,
            } => {
                let topic = self.led_topic(topic, &partitions)?;
                let resolved = Box::pin(self.answer_resolve(&topic, &partitions, &start));
                resolved.await.into()
            }
            Ask::Extents { topic, partitions } => {
                let topic = self.led_topic(topic, &partitions)?;
                extents(&topic, &partitions).into()
            }
            Ask::Poll(poll) => {
                let request = ReadRequest {
                    copy: Some(self.node.id()),
                    ..poll.into()
                };
                let polled = Box::pin(self.read.poll(request)).await;
                polled
                    .map_or_else(Response::FetchFailed, Response::Polled)
                    .into()
            }
            Ask::Lags { topic, partitions } => {
                let topic = self.led_topic(topic, &partitions)?;
                Response::Lags(self.admin.local_lags(&topic, indexes(&partitions))).into()
            }
            Ask::Last { topic, partitions } => {
                let topic = self.led_topic(topic, &partitions)?;
                let last = Box::pin(self.read.last_local(&topic, indexes(&partitions))).await;
                last.map_or_else(Response::FetchFailed, Response::Last)
                    .into()
            }
            Ask::Seek {
                topic,
                partition,
                key,
                before,
            } => {
                let topic = self.led_topic(topic, &[partition])?;
                let sought = self.read.seek_local(&topic, partition.index, &key, before);
                match Box::pin(sought).await {
                    Ok(Sought {
                        found: None,
                        before: Some(before),
                    }) => Response::Further(before),
                    Ok(sought) => Response::Last(sought.found),
                    Err(error) => Response::FetchFailed(error),
                }
                .into()
            }
            Ask::DeleteRecords {
                topic,
                partition,
                before,
            } => Box::pin(self.answer_delete_records(topic, partition, before)).await?,
            Ask::Group { coordinator, ask } => {
                self.check_coordinator(coordinator)?;
                // Boxed, as all that is large: every answer takes the memory of the largest.
                Box::pin(self.answer_group_ask(from, coordinator.index, ask)).await
            }
            Ask::Follow {
                session,
                copies,
                moved,
                max_bytes,
                wait,
            } => {
                let follow = self.replication.answer_follow(
                    from,
                    session,
                    (copies, &moved),
                    max_bytes,
                    wait,
                );
                Box::pin(follow).await
            }
            Ask::Producers { topic, partition } => {
                self.replication.answer_producers(topic, partition).into()
            }
            Ask::Take { topic, batch, acks } => {
                let taken = Box::pin(self.publish.take_for_drained(topic, batch, acks)).await;
                let copies = taken.as_ref().map_or(0, |receipt| receipt.copies);
                let taken = taken.map(|receipt| (receipt.partition, receipt.into()));
                Response::TakenFor { taken, copies }.into()
            }
            Ask::Ended { node, incarnation } => {
                Box::pin(self.watchdog.on_failure(node, Incarnation(incarnation))).await;
                Response::Noted.into()
            }
            Ask::Batches {
                topic,
                partition,
                from: start,
                to,
            } => {
                Box::pin(
                    self.replication
                        .answer_batches(from, topic, partition, start..to),
                )
                .await?
            }
            Ask::Push { parts } => Box::pin(self.gossip.handle_push(from, parts)).await.into(),
            Ask::Tell {
                topic,
                heads,
                is_all,
            } => self.gossip.handle_heads(from, topic, &heads, is_all).into(),
            Ask::Pull {
                log,
                from: at,
                max_bytes,
            } => Box::pin(self.gossip.handle_pull(from, log, at, max_bytes)).await,
            Ask::Await { log, end, wait } => {
                let until = deadline(wait);
                Box::pin(self.gossip.handle_await(log, end, until))
                    .await
                    .into()
            }
            Ask::Subscribe { topic, is_on } => {
                match Box::pin(self.gossip.subscribe_by_id(topic, is_on)).await {
                    Ok(()) => Response::Noted.into(),
                    Err(error) => Response::Refused(error.to_string()).into(),
                }
            }
            Ask::ChangeSubscriptions {
                node,
                topics,
                is_on,
            } => match Box::pin(self.gossip.change_subscriptions(node, &topics, is_on)).await {
                Ok(()) => Response::Profile(Ok(Profile::clone(&self.directory.own()))).into(),
                Err(TopicError::TooMany(why)) => Response::Profile(Err(why)).into(),
                Err(error) => Response::Refused(error.to_string()).into(),
            },
            Ask::Profiles { profiles } => {
                self.directory.note_sender(from);
                match Box::pin(self.directory.receive(profiles)).await {
                    Ok(()) => Response::Noted.into(),
                    Err(error) => Response::Refused(error.to_string()).into(),
                }
            }
            Ask::Provisional { topic, name } => {
                match Box::pin(self.adoption.on_announcement(topic, &name)).await {
                    Ok(stage) => Response::Stage(stage).into(),
                    Err(error) => Response::Refused(error.to_string()).into(),
                }
            }
            Ask::Logs { topic } => {
                let topic = self.topics.gossiped_by_id(topic);
                let logs = topic.map(|topic| self.gossip.local_logs(&topic));
                Response::Logs(logs.unwrap_or_default()).into()
            }
            Ask::Understands { version } if version <= NEWEST_VERSION => Response::Noted.into(),
            Ask::Understands { version } => {
                Response::Refused(format!("it does not know version {version}")).into()
            }
            Ask::Health(health) => Response::Health(self.watchdog.on_health(from, health)).into(),
            Ask::Visits { group } => Response::Visits(self.groups.activity_of(&group)).into(),
            Ask::Publishers { topic } => {
                Response::Publishers(self.publish.local_publishers(topic)).into()
            }
            Ask::Time => Response::Time(self.node.clock.wall()).into(),
            Ask::Ages { logs } => Response::Ages(self.retention.ages_for_peer(&logs)).into(),
            Ask::Groups { after } => {
                let listed = self.groups.local_groups(after.as_deref(), FETCH_BYTES_MAX);
                let (mut groups, more) = Box::pin(listed).await;
                Box::pin(self.groups.add_lags(&mut groups)).await;
                Response::Groups { groups, more }.into()
            }
        })
    }

    async fn answer_append(
        &self,
        topic: TopicId,
        partition: Led,
        batches: Vec<Batch>,
        acks: Acks,
    ) -> Answer {
        let topic = self.led_topic(topic, &[partition])?;
        let partition = topic.partition(partition.index);
        let partition = partition.ok_or_else(|| not_leader(&self.node, None))?;
        let outcomes = self
            .publish
            .append_forwarded(&topic, partition, batches, acks)
            .await;
        let outcomes = outcomes.into_iter().map(|it| it.map(PeerReceipt::from));
        Ok(self.published(outcomes.collect()).into())
    }

    async fn answer_delete_records(
        &self,
        topic: TopicId,
        partition: Led,
        before: Offset,
    ) -> Answer {
        let topic = self.led_topic(topic, &[partition])?;
        let led = topic.led(partition.index);
        let led = led.ok_or_else(|| not_leader(&self.node, None))?;
        let deleted = self.admin.delete_local_records(&topic, led, before).await;
        let answer = deleted.map_or_else(Response::FetchFailed, Response::Deleted);
        Ok(answer.into())
    }

    /// In words that the caller understands.
    fn published(&self, outcomes: Vec<Result<PeerReceipt, PublishError>>) -> Response {
        if self.node.catalog().version() == 0 {
            return Response::Appended(outcomes);
        }
        let copies = outcomes
            .iter()
            .map(|outcome| outcome.as_ref().map_or(0, |place| place.copies));
        Response::Published {
            copies: copies.collect(),
            outcomes,
        }
    }

    async fn answer_fetch(
        &self,
        from: NodeId,
        topic: TopicId,
        positions: &[(Led, Offset)],
        size: FetchSize,
        wait: Duration,
    ) -> Answer {
        let led: Vec<Led> = positions.iter().map(|(led, _)| *led).collect();
        let led_topic = || self.led_topic(topic, &led);
        let positions = positions.iter().map(|(led, at)| (led.index, *at)).collect();
        let mut memory = AnswerMemory::to(from);
        let parts = self
            .read
            .read_for_peer(led_topic()?, positions, size, wait, &mut memory);
        let response = Response::Fetched(parts.await.map_err(Response::FetchFailed)?);
        if self.node.is_closed() {
            // After an empty answer the other node would ask again at once.
            return Err(stopping());
        }
        // Leadership may have moved during the wait.
        led_topic()?;
        Ok(Answered { response, memory })
    }

    async fn answer_resolve(&self, topic: &Arc<Topic>, led: &[Led], start: &Start) -> Response {
        if matches!(start, Start::Cursor(_)) {
            return Response::Refused("a cursor says itself where it stands".to_owned());
        }
        let resolved = self.read.local_positions(topic, &indexes(led), start).await;
        resolved.map_or_else(Response::FetchFailed, Response::Resolved)
    }

    async fn answer_group_ask(
        &self,
        from: NodeId,
        index: PartitionIndex,
        ask: GroupAsk,
    ) -> Answered {
        let mut memory = AnswerMemory::to(from);
        let mut answer = self.groups.serve_group(index, ask, &mut memory).await;
        if let Ok(GroupAnswer::Described(group)) = &mut answer {
            Box::pin(self.groups.add_lags(std::slice::from_mut(group))).await;
        }
        let answer = answer.map(Box::new);
        let response = answer.map_or_else(Response::GroupFailed, Response::Group);
        Answered { response, memory }
    }

    /// A topic, all of whose partitions that are asked for this node leads under these epochs.
    fn led_topic(&self, id: TopicId, partitions: &[Led]) -> Result<Arc<Topic>, Response> {
        let topic = self
            .topics
            .by_id(id)
            .ok_or_else(|| not_leader(&self.node, None))?;
        for led in partitions {
            self.check_led(&topic, *led)?;
        }
        Ok(topic)
    }

    fn check_led(&self, topic: &Topic, led: Led) -> Result<(), Response> {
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
            // It is to lead, and has not made the partition yet.
            None => Err(match self.topics.applied.failure(topic.id) {
                Some(why) => Response::Refused(why.to_string()),
                None => self.behind(),
            }),
        }
    }

    fn check_coordinator(&self, coordinator: Led) -> Result<(), Response> {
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

fn indexes(led: &[Led]) -> Vec<PartitionIndex> {
    led.iter().map(|led| led.index).collect()
}

fn extents(topic: &Topic, led: &[Led]) -> Response {
    let extents = led.iter().filter_map(|led| {
        let replica = topic.led(led.index)?;
        Some((led.index, extent(&replica)))
    });
    Response::Extents(extents.collect())
}
