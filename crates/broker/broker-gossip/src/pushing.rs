//! Sends one push to another node: the next batches of several logs, and at most one fragment of a large batch.
//!
//! Both the broadcast tree of the hubs and the feeds between an edge node and its hub use this module.

mod builder;

use broker_api::environment::LinkSpeed;
use broker_remote::unexpected;
use futures_util::future::{OptionFuture, join};
use model::{NodeId, Offset, PartitionId};
use overlay::spread::{PushReply, PushedRange};

use self::builder::{PushBuilder, PushPart, pushed};
use super::Gossip;
use crate::fragments::BatchFragment;
use crate::rpc::{PushedBatches, Request, Response};

/// A batch that goes to a node in fragments.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FragmentedBatch {
    log: PartitionId,
    from: Offset,
    /// The byte position in the batch at which the next fragment starts.
    position: u32,
}

impl FragmentedBatch {
    fn is_next_of(&self, part: &PushedRange) -> bool {
        (self.log, self.from) == (part.log, part.from)
    }
}

impl Gossip {
    /// Pushes ranges of logs to `node`. Returns a reply for each range in `parts`, or `None` if the call failed.
    /// `unavailable` supplies the reply for a range that cannot be read locally.
    pub(crate) async fn push(
        &self,
        node: NodeId,
        parts: Vec<PushedRange>,
        speed: LinkSpeed,
        unavailable: impl Fn(&PushedRange) -> PushReply,
    ) -> Option<Vec<PushReply>> {
        // Large batches are sent one at a time. Do not read the logs whose large batch is still waiting to be sent.
        let mut large = self.large_batches.lock().remove(&node).unwrap_or_default();
        large.retain(|batch| parts.iter().any(|part| batch.is_next_of(part)));
        let waits = |part: &PushedRange| large.iter().skip(1).any(|it| it.is_next_of(part));
        let due = parts.iter().copied().enumerate();
        let (places, due): (Vec<_>, Vec<_>) = due.filter(|(_, part)| !waits(part)).unzip();
        let found = self.read_parts(&due, speed).await;

        let mut replies = vec![PushReply::Unsent; parts.len()];
        let mut whole = Vec::new();
        let mut split = None;
        for ((found, part), place) in found.into_iter().zip(&due).zip(places) {
            match found {
                PushPart::Batches(batches) => whole.push((place, batches)),
                PushPart::Oversized(batches) => {
                    if !large.iter().any(|it| it.is_next_of(part)) {
                        large.push(FragmentedBatch {
                            log: part.log,
                            from: part.from,
                            position: 0,
                        });
                    }
                    if large.first().is_some_and(|it| it.is_next_of(part)) {
                        split = Some((place, batches));
                    }
                }
                PushPart::Deferred => {}
                PushPart::Unavailable if let Some(start) = self.start_for_edge(node, part) => {
                    whole.push((place, start));
                }
                PushPart::Unavailable => {
                    large.retain(|it| !it.is_next_of(part));
                    *replies.get_mut(place)? = unavailable(part);
                }
            }
        }

        let (places, whole): (Vec<_>, Vec<_>) = whole.into_iter().unzip();
        let (place, split) = split.unzip();
        let fragment = split.zip(large.first_mut());
        let fragment = fragment.map(|(part, batch)| self.push_fragment(node, part, batch, speed));
        let (whole, fragment) =
            join(self.push_whole(node, whole), OptionFuture::from(fragment)).await;
        if !large.is_empty() {
            self.large_batches.lock().insert(node, large);
        }
        let sent = whole.and_then(|whole| Ok((whole, fragment.transpose()?)));
        let failed = |why: &String| tracing::debug!(%node, why, "could not push records");
        let (whole, fragment) = sent.inspect_err(failed).ok()?;
        for (place, reply) in places.into_iter().zip(whole).chain(place.zip(fragment)) {
            *replies.get_mut(place)? = reply;
        }
        Some(replies)
    }

    /// If all records that an edge node lacks were deleted, returns a push without batches, which carries only the
    /// log's start offset.
    ///
    /// An edge node does not pull, so its readers would otherwise keep waiting for those records.
    fn start_for_edge(&self, node: NodeId, part: &PushedRange) -> Option<PushedBatches> {
        let log = self.topics.replica(part.log)?;
        let is_deleted = part.from < log.start() && log.start() == log.synced_end();
        (is_deleted && self.node.catalog().is_edge(node)).then(|| pushed(part, &log, Vec::new()))
    }

    async fn read_parts(&self, parts: &[PushedRange], speed: LinkSpeed) -> Vec<PushPart> {
        let logs = parts.iter().map(|it| (*it, self.topics.replica(it.log)));
        let bytes_max = self.message_bytes().min(speed.send_bytes);
        let mut push = PushBuilder::new(logs.collect(), bytes_max, speed.send_bytes);
        if push.fill(None) {
            return push.found;
        }
        let found = self.node.on_disk(move |store| {
            push.fill(Some(store));
            push.found
        });
        let unreadable = |_| parts.iter().map(|_| PushPart::Unavailable).collect();
        found.await.unwrap_or_else(unreadable)
    }

    async fn push_whole(
        &self,
        node: NodeId,
        parts: Vec<PushedBatches>,
    ) -> Result<Vec<PushReply>, String> {
        if parts.is_empty() {
            return Ok(Vec::new());
        }
        let logs = Vec::from_iter(parts.iter().map(|part| part.log));
        let revision = self.revision_of(logs.iter().map(|log| log.topic));
        let ends = match self.call(node, revision, Request::Push { parts }).await {
            Ok(Response::EndOffsets(ends)) if ends.len() == logs.len() => ends,
            other => return Err(unexpected(node, other).to_string()),
        };
        let ends = logs.into_iter().zip(ends);
        Ok(ends.map(|(log, end)| self.on_end(node, log, end)).collect())
    }

    async fn push_fragment(
        &self,
        node: NodeId,
        mut part: PushedBatches,
        large: &mut FragmentedBatch,
        speed: LinkSpeed,
    ) -> Result<PushReply, String> {
        let batch = part.batches.pop().ok_or("there is no batch")?;
        let fragment = BatchFragment::of(&batch, large.from, large.position, speed.send_bytes);
        let revision = self.revision_of([part.log.topic]);
        let request = Request::PushFragment {
            part: part.clone(),
            fragment,
        };
        match self.call(node, revision, request).await {
            Ok(Response::EndOffsets(mut ends)) => {
                Ok(self.on_end(node, part.log, ends.pop().flatten()))
            }
            Ok(Response::NextFragment(Some(position))) => {
                large.position = position;
                Ok(PushReply::Unsent)
            }
            Ok(Response::NextFragment(None)) => {
                part.batches.push(batch);
                let replies = self.push_whole(node, vec![part]).await?;
                Ok(replies.first().copied().unwrap_or(PushReply::Refuses))
            }
            other => Err(unexpected(node, other).to_string()),
        }
    }

    /// Records the end offset that a node has reported for a log.
    fn on_end(&self, node: NodeId, log: PartitionId, end: Option<Offset>) -> PushReply {
        let Some(end) = end else {
            return PushReply::Refuses;
        };
        self.note_replicated(log, end);
        let last_known = &self.topics.last_known;
        let now = self.node.time();
        last_known.update(log.topic, node, |it| it.note_end(log.index, end, now));
        PushReply::Has(end)
    }
}
