//! Estimates the encoded size of messages, so that the buffer of a large one is allocated once.

use wire::Batch;

use super::{NextStep, RequestKind, Response};

impl RequestKind {
    pub(super) fn bytes_guess(&self) -> usize {
        match self {
            Self::Append { batches, .. }
            | Self::AppendQuickly { batches, .. }
            | Self::AppendWithNodes { batches, .. } => {
                64 + batches.iter().map(sized).sum::<usize>()
            }
            Self::Take { batch, .. } | Self::TakeWithNodes { batch, .. } => 64 + sized(batch),
            Self::Scheduled(request) => 512 + request.operation.bytes(),
            Self::Push { parts } => {
                let batches = parts.iter().flat_map(|part| &part.batches);
                64 + parts.len() * 64 + batches.map(sized).sum::<usize>()
            }
            _ => 256,
        }
    }
}

impl Response {
    pub(super) fn bytes_guess(&self) -> usize {
        match self {
            Self::Fetched(parts) => {
                let batches = parts.iter().flat_map(|part| part.batches.iter().flatten());
                64 + parts.len() * 32 + batches.map(sized).sum::<usize>()
            }
            Self::ReplicaUpdate(updates) => {
                let batches = updates.iter().flat_map(|update| match &update.next {
                    NextStep::Batches(batches) => batches.as_slice(),
                    _ => &[],
                });
                64 + updates.len() * 40 + batches.map(sized).sum::<usize>()
            }
            _ => 256,
        }
    }
}

fn sized(batch: &Batch) -> usize {
    batch.bytes().len() + 4
}
