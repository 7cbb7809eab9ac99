//! Serves a share fetch: applies a member's answers for its leases, and takes new messages, in all topics that the
//! fetch names.
//!
//! A response contains the messages of only one topic. If several topics have messages, one is chosen at random. If
//! none has messages, the take waits in all their queues, and the first queue to deliver wins.

use std::sync::Arc;

use broker_api::error::GroupError;
use broker_api::{
    DeliverySize, LeasedRecord, ShareFetch, ShareFetchOutcome, ShareFetchTopic, ShareTopicOutcome,
    Verdict, deadline,
};
use broker_partitions::node::budget::ResponseMemory;
use broker_topics::chain::Chain;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use groups::InstanceId;
use model::{PartitionId, PartitionIndex};
use queue::{Input, Lease, PartitionSelection, QueueReply, Request, ShareGateway};
use sorted::SortedSet;
use tasks::join_all;
use tokio::time::{Instant, sleep_until};

use super::sessions::is_gone;
use crate::coordinator::Coordinator;
use crate::member::new_name;
use crate::message::queues::TakeId;
use crate::message::wrong_response;
use crate::queues::host::{HostState, PendingReply, stored_reply};
use crate::queues::take::RunningTake;
use crate::queues::{QueueHost, QueueService};

/// The part of a fetch that concerns one queue.
struct QueueFetch<'a> {
    /// The position of the topic in the request.
    place: usize,
    host: &'a QueueHost,
    answers: Vec<(Verdict, Vec<Lease>)>,
    /// The acks and other answers that were submitted to the queue, and whose replies wait for the disk.
    submitted: Vec<(Vec<Lease>, PendingReply)>,
    /// The request for new messages, with the queue's topic and its predecessors. `None` if the fetch only settles
    /// leases in this queue.
    take: Option<(queue::TakeRequest, Chain)>,
    running: Option<RunningTake<'a>>,
}

impl QueueService {
    pub(crate) async fn fetch(
        &self,
        coordinator: &Coordinator,
        mut fetch: ShareFetch,
        id: TakeId,
        gateway: Option<ShareGateway>,
        memory: &mut ResponseMemory,
    ) -> Result<ShareFetchOutcome, GroupError> {
        new_name::<InstanceId>(&fetch.member)?;
        let until = deadline(fetch.wait);
        let topics = std::mem::take(&mut fetch.topics);
        let main = coordinator.queue(&fetch.group)?;
        let hosts = coordinator
            .queues
            .of_topics(&main, topics.iter().map(|it| &it.name));
        let is_gossip = |it: &ShareFetchTopic| self.topics.gossip_by_name(&it.name).is_some();
        if topics.iter().any(is_gossip) {
            Box::pin(self.exchange.pull_from_returned_nodes()).await;
        }

        let first = hosts.iter().flatten().next().unwrap_or(&main);
        let lease = first.state.lock().queue.settings().lease;
        let mut fetched = ShareFetchOutcome {
            topics: vec![None; topics.len()],
            lease,
        };

        // Ignore the gateway (the client's node) if it already counts as gone. A fenced node may still reach the
        // coordinator, and releasing its leases repeatedly would use up the messages' delivery attempts.
        let gateway = gateway.filter(|it| !is_gone(&self.node.catalog(), *it));
        for host in hosts.iter().flatten() {
            let mut state = host.state.lock();
            host.renew_holder(&mut state, &fetch.member);
            if fetch.max_records > 0 {
                state.reader.max_with_batch = fetch.max_with_batch;
            }
        }

        let parts =
            topics
                .into_iter()
                .zip(&hosts)
                .enumerate()
                .filter_map(|(place, (topic, host))| {
                    Some(self.part(place, host.as_deref()?, topic, &fetch, id, gateway))
                });
        let mut parts = Vec::from_iter(parts);

        let allows_renewal = (main.state.lock().queue.sharing()).is_none_or(|it| it.allows_renewal);
        let mut refused = Vec::from_iter(parts.iter_mut().map(|it| {
            if allows_renewal {
                SortedSet::new()
            } else {
                it.remove_renewals()
            }
        }));

        join_all(parts.iter().map(QueueFetch::catch_up_if_idle)).await;
        submit(&mut parts, id);
        for (part, refused) in parts.iter_mut().zip(&mut refused) {
            part.add_refused(refused).await?;
        }

        let mut taken = None;
        if fetch.max_records > 0 {
            taken = self.first_records(&mut parts, id, until, memory).await?;
        }

        for (part, refused) in parts.iter().zip(refused) {
            let own = taken.take_if(|(place, _)| *place == part.place);
            let own = own.map(|(_, own)| own).unwrap_or_default();
            let of_batch = own.batches.first().map_or(fetched.lease, |it| it.duration);
            fetched.lease = own.records.first().map_or(of_batch, |it| it.duration);
            if let Some(slot) = fetched.topics.get_mut(part.place) {
                *slot = Some(ShareTopicOutcome { refused, ..own });
            }
        }
        Ok(fetched)
    }

    fn part<'a>(
        &self,
        place: usize,
        host: &'a QueueHost,
        topic: ShareFetchTopic,
        fetch: &ShareFetch,
        id: TakeId,
        gateway: Option<ShareGateway>,
    ) -> QueueFetch<'a> {
        let takes = fetch.max_records > 0 && !topic.partitions.is_empty();
        let current = self.topics.by_name(&topic.name).filter(|_| takes);
        let take = current.map(|current| {
            let selection = PartitionSelection {
                links: self.node.catalog().ids_of(current.id).into_iter().collect(),
                partitions: topic.partitions,
                max_bytes: fetch.max_bytes,
                max_with_batch: fetch.max_with_batch,
            };
            let take = queue::TakeRequest {
                id: id.random,
                retries: id.retries,
                consumer: fetch.member.as_str().into(),
                max: fetch.max_records,
                lease: None,
                selection: Some(Arc::new(selection)),
                gateway,
                user: self.usage.holders.current(),
            };
            (take, self.topics.chain(&current))
        });

        QueueFetch {
            place,
            host,
            answers: topic.answers,
            submitted: Vec::new(),
            take,
            running: None,
        }
    }

    /// Waits until one of the queues delivers records. Returns them, with the index of their topic in the request.
    async fn first_records(
        &self,
        parts: &mut [QueueFetch<'_>],
        id: TakeId,
        until: Instant,
        memory: &mut ResponseMemory,
    ) -> Result<Option<(usize, ShareTopicOutcome)>, GroupError> {
        if parts.iter().all(|it| it.take.is_none()) {
            sleep_until(until).await;
            return Ok(None);
        }

        loop {
            let winner = first_leased(parts, until).await?;

            // End the takes in the other queues before reading the records, so that they give back any leases that they
            // got.
            let ended = parts
                .iter_mut()
                .filter_map(|it| Some((it.running.take()?, &*it)));
            let won = Vec::from_iter(ended.filter(|(_, it)| Some(it.place) == winner)).pop();
            if let Some((mut running, part)) = won {
                let (records, batches) = running.deliver(part.selection(), memory).await;
                let records = part.selected(records);
                if !records.is_empty() || !batches.is_empty() {
                    let sizes = records.iter().map(|it| it.delivered.record.size());
                    let mut size = DeliverySize::of_records(sizes);
                    size += DeliverySize::of_batches(batches.iter().map(|it| &it.batch));
                    let topic = part.take.as_ref().map(|(_, chain)| &**chain.current());
                    self.read.count_delivery(topic, size);

                    let own = ShareTopicOutcome {
                        refused: SortedSet::new(),
                        records,
                        batches,
                    };
                    return Ok(Some((part.place, own)));
                }
                memory.release();
            }

            if Instant::now() >= until {
                return Ok(None);
            }
            submit(parts, id);
        }
    }
}

/// Submits the answers and the take. The take goes to one queue that has messages, or to all queues if none has any.
fn submit(parts: &mut [QueueFetch<'_>], id: TakeId) {
    // A retry goes to all queues, so that it reaches the one that has leased messages to an earlier attempt.
    let has_choice = parts.len() > 1 && id.retries == 0;
    let ready = parts.iter().filter(|it| has_choice && it.has_ready());
    let ready = Vec::from_iter(ready.map(|it| it.place));
    let chosen = ready.get(id.random as usize % ready.len().max(1));
    for part in parts {
        let host = part.host;
        let takes = chosen.is_none_or(|it| *it == part.place);
        host.update(|state| part.submit(state, takes));
    }
}

/// Waits for the first queue that grants leases, and returns the index of its topic in the request. Returns `None` if
/// none does.
async fn first_leased(
    parts: &mut [QueueFetch<'_>],
    until: Instant,
) -> Result<Option<usize>, GroupError> {
    let mut waits = FuturesUnordered::from_iter(parts.iter_mut().map(|it| it.receive(until)));
    while let Some(received) = waits.next().await {
        if let Some(place) = received? {
            return Ok(Some(place));
        }
    }
    Ok(None)
}

impl QueueFetch<'_> {
    fn remove_renewals(&mut self) -> SortedSet<Lease> {
        let is_renewal = |(verdict, _): &mut (_, _)| matches!(verdict, Verdict::Extend { .. });
        let renewals = self.answers.extract_if(.., is_renewal);
        renewals.flat_map(|(_, leases)| leases).collect()
    }

    fn selection(&self) -> Option<&PartitionSelection> {
        self.take.as_ref()?.0.selection.as_deref()
    }

    fn has_ready(&self) -> bool {
        self.selection()
            .is_some_and(|it| self.host.state.lock().queue.has_ready(it))
    }

    /// Lets the reader catch up if the queue has had no workers. Such a queue opens only one message, so the first
    /// fetch would otherwise get only that one.
    async fn catch_up_if_idle(&self) {
        let now = self.host.services.node.now();
        if self.take.is_some() && !self.host.state.lock().reader.has_workers(now) {
            // Register as a worker now, because the reader may plan its next read before the take is submitted.
            let _worker = self.host.update(|state| self.host.register_take(state));
            Box::pin(self.host.catch_up()).await;
        }
    }

    fn submit(&mut self, state: &mut HostState, takes: bool) {
        for (verdict, leases) in std::mem::take(&mut self.answers) {
            let answer = Request::Answer {
                leases: leases.clone(),
                verdict,
            };
            self.submitted
                .push((leases, self.host.submit(state, answer).1));
        }
        if let Some((take, _)) = &self.take {
            // Register the take even in a queue that was not chosen. A queue reads ahead only if it knows that it has
            // workers.
            let running = self.running.insert(self.host.register_take(state));
            running.waiting = takes.then(|| self.host.submit(state, Request::Take(take.clone())));
        }
    }

    /// Waits until the answers are on disk, and adds the leases whose answers failed to `refused`.
    async fn add_refused(&mut self, refused: &mut SortedSet<Lease>) -> Result<(), GroupError> {
        for (leases, mut reply) in std::mem::take(&mut self.submitted) {
            let QueueReply::Answered(results) = stored_reply(&mut reply).await? else {
                return Err(wrong_response());
            };
            let all = leases.into_iter().zip(results);
            refused.extend(all.filter(|(_, it)| it.is_err()).map(|(lease, _)| lease));
        }
        Ok(())
    }

    /// Waits for leases. If this queue grants any, returns the index of its topic in the request.
    async fn receive(&mut self, until: Instant) -> Result<Option<usize>, GroupError> {
        let Some(running) = &mut self.running else {
            return Ok(None);
        };
        running.receive(until).await?;
        Ok((!running.grants.is_empty()).then_some(self.place))
    }

    /// Returns the records of the partitions that the fetch asked for, and gives the leases of the other records back.
    ///
    /// The others were redriven from the failed topic. They can be leased by mistake, because only the record itself
    /// reveals its original partition.
    fn selected(&self, mut records: Vec<LeasedRecord>) -> Vec<LeasedRecord> {
        let Some(selection) = self.selection() else {
            return records;
        };
        let Some((_, chain)) = &self.take else {
            return records;
        };
        let topic = chain.current().id;
        let count = chain.partitions().max(1);

        let mut misrouted = Vec::new();
        records.retain_mut(|it| {
            let index = &mut it.delivered.partition;
            // Map a partition that does not exist onto one that does. The original message may be from a deleted topic
            // of the same name, which had more partitions.
            if index.0 >= count && self.host.lacks_partition(*index) {
                *index = PartitionIndex(index.0 % count);
            }
            let index = *index;
            let is_selected = selection.partitions.contains(&index);
            if !is_selected {
                misrouted.push((it.lease, PartitionId { topic, index }));
            }
            is_selected
        });

        if !misrouted.is_empty() {
            self.host.feed(Input::Misrouted(misrouted));
        }
        records
    }
}

impl QueueHost {
    /// Returns true if the topic has no such partition. Checks the current topic, which may have grown while a take
    /// waited.
    fn lacks_partition(&self, index: PartitionIndex) -> bool {
        self.chain().is_some_and(|it| index.0 >= it.partitions())
    }
}
