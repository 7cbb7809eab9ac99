//! Lends batches to a node on which they are damaged.

use std::ops::Range;

use model::limits::FETCH_BYTES_MAX;
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use wire::Batch;

use super::answer::Answered;
use super::message::{Ask, Response};
use super::{Remote, unfitting};
use crate::api::FetchedPartition;
use crate::budget::AnswerRoom;
use crate::inner::Inner;
use crate::lookup::read_failed;

/// About how much is lent at once.
const LOAN_BYTES: usize = 4 << 20;

impl Remote {
    /// Committed batches as another node has them, as many as fit in an answer.
    pub(crate) async fn batches(
        &self,
        node: NodeId,
        of: PartitionId,
        wanted: Range<Offset>,
    ) -> Result<Vec<Batch>, String> {
        let ask = Ask::Batches {
            topic: of.topic,
            partition: of.index,
            from: wanted.start,
            to: wanted.end,
        };
        match self.ask(node, 0, ask, self.patience(node)).await {
            Ok(Response::Fetched(parts)) => {
                let part = parts.into_iter().next();
                let batches = part.map(|part| part.batches).unwrap_or(Ok(Vec::new()));
                batches.map_err(|error| error.to_string())
            }
            Ok(_) => Err(unfitting(node).into_text()),
            Err(trouble) => Err(trouble.into_text()),
        }
    }
}

impl Inner {
    /// Batches of this node's copy, as long as all that is asked for is committed.
    pub(super) async fn answer_batches(
        &self,
        asker: NodeId,
        topic: TopicId,
        index: PartitionIndex,
        wanted: Range<Offset>,
    ) -> Result<Answered, Response> {
        let found = self.topics.any_by_id(topic);
        let copy = found.and_then(|topic| Some((topic.copy(index)?, topic)));
        let (partition, topic) = copy.ok_or_else(|| self.not_leader(None))?;
        if wanted.end > partition.end() {
            let why = "some of it is not known to be committed here";
            return Err(Response::Refused(why.to_owned()));
        }
        let mut room = AnswerRoom::to(asker);
        room.take(&self.budget, LOAN_BYTES.min(FETCH_BYTES_MAX))
            .await;
        let read = self.on_disk(move |store| {
            let read = store.read(partition.id, wanted.start, LOAN_BYTES);
            let batches = read.map(|mut batches| {
                batches.retain(|batch| batch.header().last_offset < wanted.end);
                batches
            });
            FetchedPartition {
                index,
                start: partition.start(),
                end: partition.end(),
                batches: batches.map_err(|error| read_failed(error, &topic, &partition)),
            }
        });
        let part = read.await.map_err(Response::FetchFailed)?;
        let response = Response::Fetched(vec![part]);
        Ok(Answered { response, room })
    }
}
