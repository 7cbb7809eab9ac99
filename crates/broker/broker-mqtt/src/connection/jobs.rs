//! The jobs of a session that wait for a disk or for another node.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use broker_partitions::node::tenants::on_behalf_of;
use futures_util::future::BoxFuture;
use model::TopicName;
use mqtt::coordinator::{Reply, Request};
use mqtt::presence::RefusedPacket;
use mqtt::session::{Input, Output, Publication};
use mqtt::{
    ByteString, Filter, PacketId, Position, Refusal, RefusalReason, RetainedReplay, SessionUpdate,
    SharedMessage, SharedSubscription, StartCursors,
};
use quota::{Quota, Tenant};
use sorted::SortedSet;
use wire::Cursor;

use super::MqttConnection;
use super::budget::attached_size;
use super::membership::too_many;
use crate::registry::{ConnectionHandle, Eviction};
use crate::retained::IndexFreshness;
use crate::rights::Rights;
use crate::store::Publisher;
use crate::{Mqtt, lacking, memory_exhausted, unavailable};

/// The maximum age of the retained index that a replay uses. A replay may still send a message for this long after an
/// operator has deleted it.
const INDEX_AGE_MAX: Duration = Duration::from_secs(1);

type Job = BoxFuture<'static, Result<Input, Refusal>>;

/// The running jobs of a session. There are at most three: a request of the client, a read and a save.
#[derive(Default)]
pub(super) struct SessionJobs(Vec<Job>);

/// The quota, memory and shared subscriptions that remain available to the filters of one SUBSCRIBE packet.
#[derive(Debug)]
struct SubscribeLimits {
    tenant: Tenant,
    /// The packet's filters to which the session is already subscribed.
    known: SortedSet<Filter>,
    /// The number of new filters in the packet that were accepted.
    added: usize,
    bytes: usize,
    shares: usize,
}

impl SessionJobs {
    /// Returns the result of a job that has ended.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Result<Option<Input>, Refusal> {
        for (index, job) in self.0.iter_mut().enumerate() {
            if let Poll::Ready(result) = job.as_mut().poll(cx) {
                drop(self.0.swap_remove(index));
                return result.map(Some);
            }
        }
        Ok(None)
    }
}

impl fmt::Debug for SessionJobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Jobs").field(&self.0.len()).finish()
    }
}

impl MqttConnection {
    pub(super) fn start_job(&mut self, output: Output) {
        let service = Arc::clone(self.service());
        let publisher = self.publisher.clone();

        let job: Job = match output {
            Output::Store(round) => {
                let handle = Arc::clone(&self.registration.handle);
                Box::pin(async move { service.store_round(&handle, &publisher, &round).await })
            }
            Output::FindEnds(names) => {
                Box::pin(async move { service.find_ends(&names).await.map(Input::EndsFound) })
            }
            Output::Locate(filters) => {
                self.before_locating(&filters);
                let bytes = self.begin_subscribing(&filters);
                let known = filters
                    .iter()
                    .filter(|it| self.session.has_subscription(it));
                let room = SubscribeLimits {
                    tenant: publisher.tenant.clone(),
                    known: known.cloned().collect(),
                    added: 0,
                    bytes,
                    shares: self.memberships.room(),
                };
                Box::pin(async move {
                    let located = service.locate(&publisher.rights, &filters, room).await;
                    located.map(Input::Located)
                })
            }
            Output::Reread(open) => Box::pin(async move {
                service
                    .reread(&publisher.rights, &publisher.tenant, open)
                    .await
            }),
            Output::ReadRetained(replay, max) => {
                let freshness = self.freshness_for(&replay);
                // With No Local, omit the values that this client has published since it connected. Otherwise a bridge
                // would get its own older value echoed back, and would retain that instead of a newer value that it has
                // published since.
                let hidden_from = (self.session.is_no_local(&replay.filter))
                    .then(|| (self.handle().client.clone(), self.connected_at));
                let overlap_from = self.overlap_from(&replay);
                Box::pin(async move {
                    if freshness == IndexFreshness::Current {
                        Box::pin(service.wait_for_copies(&replay.topic)).await;
                    }
                    let mut page = service
                        .replay(&publisher.rights, &publisher.tenant, replay, max, freshness)
                        .await?;

                    if let Some(cursor) = overlap_from
                        && let Input::Retained {
                            replay, entries, ..
                        } = &mut page
                    {
                        Box::pin(service.drop_premature(&replay.topic, cursor, entries)).await?;
                    }
                    if let Some((client, since)) = hidden_from
                        && let Input::Retained { entries, .. } = &mut page
                    {
                        entries.retain(|it| !(it.is_from(&client) && it.timestamp >= since));
                    }
                    Ok(page)
                })
            }
            Output::Save(update) => {
                let handle = Arc::clone(&self.registration.handle);
                Box::pin(async move { service.save(&handle, update).await })
            }
            Output::Attach(_) | Output::Detach(_) | Output::Settle(_) => return,
        };

        self.jobs.0.push(job);
    }

    /// Returns how current the retained index must be for a replay. One update of the index serves all following pages
    /// and filters, because newer messages come from the feed.
    fn freshness_for(&mut self, replay: &RetainedReplay) -> IndexFreshness {
        let now = self.service().node.now();
        if let Some((topic, at)) = &self.index_updated
            && *topic == replay.topic
            && now.since(*at) < INDEX_AGE_MAX
        {
            return IndexFreshness::Known;
        }
        self.index_updated = Some((replay.topic.clone(), now));
        IndexFreshness::Current
    }
}

impl Mqtt {
    async fn store_round(
        &self,
        handle: &ConnectionHandle,
        publisher: &Publisher,
        round: &[Publication],
    ) -> Result<Input, Refusal> {
        let report = |publication: &Publication, refusal: &Refusal| {
            let name = Some(&*publication.message.name);
            self.report_request(handle, RefusedPacket::Publish, name, refusal);
        };
        let stored = self.store(publisher, round).await;
        let outcomes =
            stored.inspect_err(|why| round.iter().take(1).for_each(|it| report(it, why)))?;
        for (publication, outcome) in round.iter().zip(&outcomes) {
            if let Err(refusal) = outcome {
                report(publication, refusal);
                // Do not report the later messages, because they were refused only as a consequence of this refusal.
                if publisher.stops_at_refusal {
                    break;
                }
            }
        }
        Ok(Input::Stored(outcomes))
    }

    async fn find_ends(&self, names: &[ByteString]) -> Result<Vec<Arc<Cursor>>, Refusal> {
        let routes = self.routes();
        let mut known = StartCursors::new();
        let mut ends = Vec::new();
        for name in names {
            let topic = routes.topic_of(name);
            ends.push(match self.topics.by_name(topic) {
                Some(_) => self.shared_end(topic, &mut known).await?,
                None => Arc::new(Cursor::awaiting()),
            });
        }
        Ok(ends)
    }

    async fn locate(
        &self,
        rights: &Rights,
        filters: &[Filter],
        mut room: SubscribeLimits,
    ) -> Result<Vec<Result<StartCursors, Refusal>>, Refusal> {
        let mut known = StartCursors::new();
        let mut located = Vec::new();
        for filter in filters {
            match self.locate_one(rights, filter, &mut room, &mut known).await {
                Err(refusal) if refusal.reason == RefusalReason::Unavailable => {
                    return Err(refusal);
                }
                starts => located.push(starts),
            }
        }
        let default = self.routes().default.clone();
        let mut fallback = None;
        for starts in located.iter_mut().flatten() {
            if starts.iter().all(|it| it.0 != default) {
                if fallback.is_none() {
                    fallback = Some(self.known_end(&default).await);
                }
                starts.extend(fallback.clone().map(|it| (default.clone(), it)));
            }
        }
        Ok(located)
    }

    async fn locate_one(
        &self,
        rights: &Rights,
        filter: &Filter,
        room: &mut SubscribeLimits,
        known: &mut StartCursors,
    ) -> Result<StartCursors, Refusal> {
        let routes = self.routes();
        rights.check_subscription(&routes, filter)?;
        let share = SharedSubscription::of(filter).ok().flatten();
        let names = share.as_ref().map_or(filter, |it| &it.filter);
        let mut topics = Vec::from_iter(routes.topics_of(names));
        topics.retain(|it| share.is_none() || rights.may_share(it, names));

        let is_new = !room.known.contains(filter);
        if is_new {
            let fits = room
                .tenant
                .check_quota(Quota::Subscriptions, room.added + 1);
            fits.map_err(lacking)?;
            let bytes = topics.len() * attached_size(filter);
            room.bytes = room.bytes.checked_sub(bytes).ok_or_else(memory_exhausted)?;
        }

        let mut starts = StartCursors::new();
        for name in topics {
            if known.iter().all(|it| it.0 != *name) {
                let topic = self.topic_to_use(name, rights).await?;
                self.keep_stored(&topic).await;
            }
            starts.push((name.clone(), self.shared_end(name, known).await?));
        }

        if share.is_some() {
            room.shares = room
                .shares
                .checked_sub(is_new.into())
                .ok_or_else(too_many)?;
            Box::pin(on_behalf_of(
                room.tenant.clone(),
                self.open_share(filter, &starts),
            ))
            .await?;
        }

        room.added += usize::from(is_new);
        Ok(starts)
    }

    /// Returns the end of a topic. The result is cached in `known`, so that a packet or round looks up each topic only
    /// once.
    async fn shared_end(
        &self,
        topic: &TopicName,
        known: &mut StartCursors,
    ) -> Result<Arc<Cursor>, Refusal> {
        if let Some((_, end)) = known.iter().find(|it| it.0 == *topic) {
            return Ok(Arc::clone(end));
        }
        let end = self.end_of(topic).await?;
        known.push((topic.clone(), Arc::clone(&end)));
        Ok(end)
    }

    async fn reread(
        &self,
        rights: &Rights,
        tenant: &Tenant,
        open: Vec<(PacketId, Position)>,
    ) -> Result<Input, Refusal> {
        let found = self
            .read_at(
                tenant,
                &Vec::from_iter(open.iter().map(|(_, at)| *at)),
                None,
            )
            .await?;
        for (at, _) in found.iter().filter(|(_, entry)| entry.is_none()) {
            Box::pin(self.check_gone(*at)).await?;
        }

        let routes = self.routes();
        let may_read = |it: &Arc<SharedMessage>| {
            rights.may_read(routes.topic_of(&it.message.name), &it.message.name)
        };
        let entries = open
            .iter()
            .map_while(|(id, at)| Some((*id, found.get(at)?.clone().filter(may_read))));
        Ok(Input::Reread(entries.collect()))
    }

    async fn save(
        &self,
        handle: &ConnectionHandle,
        update: SessionUpdate,
    ) -> Result<Input, Refusal> {
        let has_edits = !update.edits.is_empty();
        let request = Request::Save {
            client: handle.client.clone(),
            connection: handle.id,
            update,
        };
        let saved = match self.call(handle.home, request).await.map_err(unavailable)? {
            Reply::Done => Input::Saved,
            Reply::Refused(filters) => Input::SavedWithout(filters, memory_exhausted()),
            Reply::Full => return Err(memory_exhausted()),
            _ => return Err(handle.eviction().unwrap_or(Eviction::Outdated).refusal()),
        };
        if handle.is_local() {
            Box::pin(self.copy_save(&handle.client, has_edits)).await;
        }
        Ok(saved)
    }
}
