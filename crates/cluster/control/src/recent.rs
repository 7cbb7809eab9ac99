//! Deduplicates proposals: a retry after a lost response gets the original result and is not applied again.
//!
//! The cache is part of the replicated state, so all nodes evict the same entries.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use catalog::{Catalog, Outcome, Refusal};
use model::{TopicId, limits};
use wire::codec::{Coded, DecodeError};

use crate::codec::{Consensus, Reader, Writer};

type ProposalId = [u8; 16];

/// The results of the most recent proposals, by proposal id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Recent {
    order: VecDeque<ProposalId>,
    answers: BTreeMap<ProposalId, Remembered>,
    bytes: usize,
}

/// A cached result.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Remembered {
    /// An outcome with a topic. Only the id is stored, because the catalog has the rest.
    Topic(TopicId),
    /// The output of [`catalog::encode_result`].
    Other(Bytes),
}

impl Recent {
    /// Returns the cached result of a proposal.
    pub(crate) fn answer(
        &self,
        id: &ProposalId,
        catalog: &Catalog,
    ) -> Option<Result<Outcome, Refusal>> {
        match self.answers.get(id)? {
            Remembered::Topic(topic) => {
                let topic = catalog.topic_by_id(*topic).cloned();
                Some(Ok(topic.map_or(Outcome::Done, Outcome::Topic)))
            }
            Remembered::Other(bytes) => catalog::decode_result(bytes).ok(),
        }
    }

    /// Caches a result, and evicts the oldest ones beyond the count and size limits.
    pub(crate) fn remember(&mut self, id: ProposalId, answer: &Result<Outcome, Refusal>) {
        let remembered = match answer {
            Ok(Outcome::Topic(topic)) => Remembered::Topic(topic.id),
            other => Remembered::Other(catalog::encode_result(other).into()),
        };
        self.insert(id, remembered);
        while self.order.len() > limits::PROPOSALS_REMEMBERED_MAX
            || self.bytes > limits::PROPOSALS_REMEMBERED_BYTES_MAX
        {
            self.forget_oldest();
        }
    }

    fn insert(&mut self, id: ProposalId, remembered: Remembered) {
        self.bytes += remembered.size();
        self.order.push_back(id);
        if let Some(replaced) = self.answers.insert(id, remembered) {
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
impl Coded<Consensus> for Recent {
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
        let mut recent = Self::default();
        for (id, answer) in from.get::<Vec<_>>()? {
            recent.insert(id, answer);
        }
        Ok(recent)
    }
}

wire::coded! { Consensus: enum Remembered { 0 => Other(bytes), 1 => Topic(id) } }

impl Remembered {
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
    fn an_answer_is_given_again_until_it_is_forgotten() {
        let catalog = Catalog::default();
        let mut recent = Recent::default();
        let first = Ok(Outcome::ProducerIds { first: 7, count: 2 });
        recent.remember(id(0), &first);
        recent.remember(id(1), &Err(Refusal::NoPlace));
        assert_eq!(recent.answer(&id(0), &catalog), Some(first));
        assert_eq!(recent.answer(&id(1), &catalog), Some(Err(Refusal::NoPlace)));
        assert_eq!(recent.answer(&id(2), &catalog), None);
        for n in 2..=limits::PROPOSALS_REMEMBERED_MAX as u32 {
            recent.remember(id(n), &Ok(Outcome::Done));
        }
        assert_eq!(recent.answer(&id(0), &catalog), None);
        assert_eq!(recent.answer(&id(1), &catalog), Some(Err(Refusal::NoPlace)));
    }

    #[test]
    fn reads_back_what_it_writes() {
        let mut recent = Recent::default();
        recent.remember(id(5), &Ok(Outcome::Done));
        recent.insert(id(3), Remembered::Topic(TopicId::from_bytes([9; 16])));
        let bytes = Writer::encode(&recent);
        assert_eq!(Reader::new(&bytes).last(), Ok(recent));
    }

    #[test]
    fn large_answers_push_out_older_ones() {
        let mut recent = Recent::default();
        let large = "x".repeat(limits::PROPOSALS_REMEMBERED_BYTES_MAX / 3);
        for n in 0..9 {
            recent.remember(id(n), &Err(Refusal::Limit(large.clone())));
        }
        assert!(recent.order.len() < 4 && recent.bytes <= limits::PROPOSALS_REMEMBERED_BYTES_MAX);
    }
}
