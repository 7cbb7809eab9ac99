//! The request digest and the receipts that a coordinator keeps, so that it can answer retries of a request.
//!
//! Encoded receipts start with a version byte (2) and a count. For each message follow its partition, offset,
//! timestamp, leader epoch and copies, in the encoding of [`wire::codec`] with varints. Last comes a list with the
//! nodes of each message, which version 1 does not have.

use broker_api::{ConsumedInput, Receipt, TransactRequest};
use model::{LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, Timestamp};
use ring::digest::{Context, SHA256};
use wire::codec::{Format, Reader, Writer};

const VERSION_WITHOUT_NODES: u8 = 1;
const VERSION: u8 = 2;

#[derive(Debug)]
struct ReceiptFormat;

impl Format for ReceiptFormat {
    const NAME: &str = "the receipts of a transaction";
    const VARINTS: bool = true;
}

struct StoredReceipt {
    partition: PartitionIndex,
    offset: Offset,
    timestamp: Timestamp,
    leader_epoch: LeaderEpoch,
    copies: u16,
}

wire::coded! { ReceiptFormat:
    struct StoredReceipt { partition, offset, timestamp, leader_epoch, copies }
}

pub fn encode_receipts(receipts: &[Receipt]) -> Vec<u8> {
    let stored = receipts.iter().map(|it| StoredReceipt {
        partition: it.partition,
        offset: it.offset,
        timestamp: it.timestamp,
        leader_epoch: it.leader_epoch,
        copies: it.copies,
    });
    Writer::<ReceiptFormat>::default()
        .u8(VERSION)
        .put(&Vec::from_iter(stored))
        .put(&Vec::from_iter(receipts.iter().map(|it| it.nodes.to_vec())))
        .finish()
}

pub fn decode_receipts(bytes: &[u8]) -> Option<Vec<Receipt>> {
    let from = Reader::<ReceiptFormat>::new(bytes.get(1..)?);
    let (stored, nodes): (Vec<StoredReceipt>, Vec<Vec<NodeId>>) = match *bytes.first()? {
        VERSION_WITHOUT_NODES => (from.last().ok()?, Vec::new()),
        VERSION => from.last().ok()?,
        _ => return None,
    };
    let mut nodes = nodes.into_iter();
    let receipts = stored.into_iter().map(|it| Receipt {
        mode: Mode::Leader,
        partition: it.partition,
        offset: it.offset,
        leader_epoch: it.leader_epoch,
        copies: it.copies,
        nodes: nodes.next().into_iter().flatten().collect(),
        timestamp: it.timestamp,
        duplicate: true,
    });
    Some(receipts.collect())
}

/// Hashes the contents of a request, independent of its encoding, so that a repeat is recognised through any door. As
/// with message ids, timestamps are ignored.
pub(super) fn digest(request: &TransactRequest) -> [u8; 16] {
    let mut hash = Context::new(&SHA256);
    let mut add = |field: Option<&[u8]>| {
        hash.update(&field.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes());
        hash.update(field.unwrap_or_default());
    };
    add(Some(&(request.messages.len() as u64).to_be_bytes()));
    for message in &request.messages {
        let record = &message.record;
        let partition = message.partition.map(|it| it.0.to_be_bytes());
        add(Some(message.topic.as_str().as_bytes()));
        add(partition.as_ref().map(|it| &it[..]));
        add(record.key.as_deref());
        add(record.value.as_deref());
        for header in &record.headers {
            add(Some(&header.name));
            add(header.value.as_deref());
        }
        add(None);
    }
    add(request.input.as_ref().map(|it| it.group().as_bytes()));
    match &request.input {
        Some(ConsumedInput::Commit { from, cursor, .. }) => {
            add(None);
            [from, cursor]
                .iter()
                .for_each(|it| add(Some(it.encode().as_bytes())));
        }
        Some(ConsumedInput::Ack { leases, .. }) => {
            leases.iter().for_each(|it| add(Some(it.as_bytes())));
        }
        None => {}
    }
    hash.finish()
        .as_ref()
        .first_chunk()
        .copied()
        .unwrap_or_default()
}
