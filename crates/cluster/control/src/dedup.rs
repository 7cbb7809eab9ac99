//! Deduplicates proposals: a retry after a lost response gets the original result and is not applied again.
//!
//! The cache is part of the replicated state, so all nodes evict the same entries.

use std::collections::VecDeque;

use bytes::Bytes;
use catalog::{Catalog, CommandOutcome, Refusal};
use model::{TopicId, limits};
use sorted::SortedMap;
use wire::codec::{Coded, DecodeError};

use crate::codec::{RaftFormat, Reader, Writer};

type ProposalId = [u8; 16];

/// The results of the most recent proposals, by proposal id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DedupCache {
    order: VecDeque<ProposalId>,
    answers: SortedMap<ProposalId, CachedResult>,
    bytes: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum CachedResult {
    /// An outcome that contains a topic. Only the topic id is cached, because the catalog has the rest.
    Topic(TopicId),
    /// The output of [`catalog::encode_result`].
    Other(Bytes),
}

impl DedupCache {
    pub(crate) fn answer(
        &self,
        id: &ProposalId,
        catalog: &Catalog,
    ) -> Option<Result<CommandOutcome, Refusal>> {
        match self.answers.get(id)? {
            CachedResult::Topic(topic) => {
                let topic = catalog.topic_by_id(*topic).cloned();
                Some(Ok(topic.map_or(CommandOutcome::Done, CommandOutcome::Topic)))
            }
            CachedResult::Other(bytes) => catalog::decode_result(bytes).ok(),
        }
    }

    /// Caches a result, and evicts the oldest ones beyond the count and size limits.
    pub(crate) fn remember(&mut self, id: ProposalId, answer: &Result<CommandOutcome, Refusal>) {
        let cached = match answer {
            Ok(CommandOutcome::Topic(topic)) => CachedResult::Topic(topic.id),
            other => CachedResult::Other(catalog::encode_result(other).into()),
        };
        self.insert(id, cached);
        while self.order.len() > limits::PROPOSALS_REMEMBERED_MAX
            || self.bytes > limits::PROPOSALS_REMEMBERED_BYTES_MAX
        {
            self.forget_oldest();
        }
    }

    fn insert(&mut self, id: ProposalId, cached: CachedResult) {
        self.bytes += cached.size();
        self.order.push_back(id);
        if let Some(replaced) = self.answers.insert(id, cached) {
            self.bytes -= replaced.size();
            self.order.pop_back();
        }
    }

    fn forget_oldest(&mut self) {
        let oldest = self.order.pop_front();
        if let Some(forgotten) = oldest.and_then(|id| self.answers.remove(&id)) {
            self.bytes -= forgotten.size();
        }
    }
}

/// Encoded as a list of proposal ids and results, oldest first.
impl Coded<RaftFormat> for DedupCache {
    fn write(&self, to: &mut Writer) {
        let answers = || {
            self.order
                .iter()
                .filter_map(|id| self.answers.get_key_value(id))
        };
        to.count(answers().count());
        for (id, answer) in answers() {
            to.put(id).put(answer);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut dedup = Self::default();
        for (id, answer) in from.get::<Vec<_>>()? {
            dedup.insert(id, answer);
        }
        Ok(dedup)
    }
}

wire::coded! { RaftFormat: enum CachedResult { 0 => Other(bytes), 1 => Topic(id) } }

impl CachedResult {
    fn size(&self) -> usize {
        match self {
            Self::Topic(_) => 32,
            Self::Other(bytes) => 16 + bytes.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u32) -> ProposalId {
        let mut id = [0; 16];
        id[..4].copy_from_slice(&n.to_be_bytes());
        id
    }

    #[test]
    fn a_result_is_replayed_until_it_is_evicted() {
        let catalog = Catalog::default();
        let mut dedup = DedupCache::default();
        let first = Ok(CommandOutcome::ProducerIds { first: 7, count: 2 });
        dedup.remember(id(0), &first);
        dedup.remember(id(1), &Err(Refusal::NoPlace));
        assert_eq!(dedup.answer(&id(0), &catalog), Some(first));
        assert_eq!(dedup.answer(&id(1), &catalog), Some(Err(Refusal::NoPlace)));
        assert_eq!(dedup.answer(&id(2), &catalog), None);
        for n in 2..=limits::PROPOSALS_REMEMBERED_MAX as u32 {
            dedup.remember(id(n), &Ok(CommandOutcome::Done));
        }
        assert_eq!(dedup.answer(&id(0), &catalog), None);
        assert_eq!(dedup.answer(&id(1), &catalog), Some(Err(Refusal::NoPlace)));
    }

    #[test]
    fn encoding_round_trips() {
        let mut dedup = DedupCache::default();
        dedup.remember(id(5), &Ok(CommandOutcome::Done));
        dedup.insert(id(3), CachedResult::Topic(TopicId::from_bytes([9; 16])));
        let bytes = Writer::encode(&dedup);
        assert_eq!(Reader::new(&bytes).last(), Ok(dedup));
    }

    #[test]
    fn large_results_evict_older_ones() {
        let mut dedup = DedupCache::default();
        let large = "x".repeat(limits::PROPOSALS_REMEMBERED_BYTES_MAX / 3);
        for n in 0..9 {
            dedup.remember(
                id(n),
                &Err(Refusal::Limit(catalog::ExceededLimit::Other(large.clone()))),
            );
        }
        assert!(dedup.order.len() < 4 && dedup.bytes <= limits::PROPOSALS_REMEMBERED_BYTES_MAX);
    }
}
