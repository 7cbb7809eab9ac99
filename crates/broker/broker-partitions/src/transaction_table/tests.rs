//! The table of a log's transactions agrees with a simple model.

use model::{
    LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, Record, Rng,
    Sequence, Timestamp, TopicId,
};
use sorted::SortedMap;
use wire::batch::Producer;
use wire::transaction::{Marker, Outcome};
use wire::{Batch, BatchBuilder};

use super::{AbortedRange, HiddenRunBlock, TransactionTable};

const PARTITION: PartitionId = PartitionId {
    topic: TopicId::from_bytes([7; 16]),
    index: PartitionIndex(0),
};

fn offset(at: usize) -> Offset {
    Offset::new(at as u64).unwrap()
}

fn data(id: ProducerId, at: usize) -> Batch {
    let producer = Producer {
        id,
        epoch: ProducerEpoch(0),
        base_sequence: Sequence::ZERO,
    };
    let mut builder = BatchBuilder::new(Timestamp::default()).producer(producer);
    builder.push(&Record::default()).unwrap();
    builder
        .build()
        .unwrap()
        .in_transaction()
        .placed_at(offset(at), LeaderEpoch(0))
}

fn marker(producer: ProducerId, outcome: Outcome, first: Offset, at: usize) -> Batch {
    let marker = Marker {
        producer,
        outcome,
        first,
    };
    marker
        .to_batch()
        .unwrap()
        .placed_at(offset(at), LeaderEpoch(0))
}

/// Returns the outcome that the first `committed` batches give to the batch at an offset.
fn outcome_of(log: &[Batch], at: usize, committed: usize) -> Option<Outcome> {
    let id = log[at].header().producer?.id;
    let mut markers = log[..committed].iter().skip(at).filter_map(Marker::read);
    markers.find(|it| it.producer == id).map(|it| it.outcome)
}

fn restarted(table: &TransactionTable, log: &[Batch]) -> TransactionTable {
    let saved = table.snapshot(PARTITION);
    let mut table = TransactionTable::decode(&saved.state, saved.up_to).unwrap();
    saved
        .aborted
        .iter()
        .for_each(|it| table.insert_aborted(*it));
    table.unsaved = saved.aborted;
    log[saved.up_to.get() as usize..]
        .iter()
        .for_each(|it| table.record(it));
    table
}

#[test]
fn appends_truncations_and_restarts_withhold_exactly_what_is_not_committed() {
    for seed in 0..40 {
        let mut rng = Rng::new(seed);
        let mut table = TransactionTable::default();
        let mut log = Vec::<Batch>::new();
        let mut committed = 0;
        for _ in 0..60 {
            let id = ProducerId(rng.below(3));
            let end = log.len();
            let uncommitted = committed + rng.below((end - committed) as u64 + 1) as usize;
            let firsts = SortedMap::from_iter(table.open().map(|it| (it.producer, it.first)));
            let first = firsts.get(&id).copied().unwrap_or_else(|| offset(end));
            match rng.below(10) {
                0..4 => log.push(data(id, end)),
                4..6 => log.push(marker(id, Outcome::of(rng.chance(50)), first, end)),
                6..8 => committed = uncommitted,
                8 => {
                    log.truncate(uncommitted);
                    table.roll_back(offset(uncommitted));
                }
                _ => table = restarted(&table, &log),
            }
            log.get(end).into_iter().for_each(|it| table.record(it));
            table.settle(offset(committed));

            let data = (0..log.len()).filter(|at| !log[*at].header().is_control);
            let outcomes = Vec::from_iter(data.map(|at| (at, outcome_of(&log, at, committed))));
            let undecided = outcomes.iter().find(|(_, outcome)| outcome.is_none());
            assert_eq!(
                table.held_from(),
                undecided.map(|(at, _)| offset(*at)),
                "seed {seed}"
            );
            let stable = outcomes.iter().take_while(|(_, outcome)| outcome.is_some());
            for (at, outcome) in stable {
                assert_eq!(
                    table.withholds(&log[*at].header()),
                    *outcome == Some(Outcome::Abort),
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn an_abort_whose_batches_were_compacted_elsewhere_needs_no_range() {
    let mut table = TransactionTable::default();
    table.record(&marker(ProducerId(1), Outcome::Abort, offset(2), 5));
    table.settle(offset(6));
    assert_eq!((table.aborted_count, table.unsaved.len()), (0, 0));
}

#[test]
fn a_node_of_512_mib_holds_a_million_aborted_transactions_of_100_000_ids() {
    const IDS: usize = 100_000;
    /// The coordinator's memory for an id as long as a UUID.
    const ID_BYTES: usize = 256 + 36;
    let mut table = TransactionTable::default();
    for number in 0..1_000_000 {
        let producer = ProducerId((number % IDS) as u64);
        let first = offset(2 * number);
        let marker = offset(2 * number + 1);
        table.insert_aborted(AbortedRange {
            producer,
            first,
            marker,
        });
    }
    let ranges: usize = table
        .aborted
        .values()
        .map(|it| it.capacity() * size_of::<(Offset, Offset)>())
        .sum();
    // The chunks of a map may be half full.
    let entries = 2 * IDS * size_of::<(ProducerId, Vec<()>)>();
    assert!(ranges + entries <= table.bytes(), "{ranges} + {entries}");
    let limit = memory::MemoryLimit {
        bytes: 512 << 20,
        source: memory::LimitSource::ControlGroup,
    };
    let pool = memory::FairPool::new(memory::MemoryPlan::of(limit).transactions);
    assert!(
        table.bytes() + IDS * ID_BYTES <= pool.unreserved(),
        "{}",
        table.bytes()
    );
}

#[test]
fn many_markers_are_counted_exactly_in_bounded_memory() {
    let mut table = TransactionTable::default();
    let id = ProducerId(1);
    for at in (0..4_000).step_by(2) {
        table.record(&data(id, at));
        table.record(&marker(id, Outcome::Commit, offset(at), at + 1));
        table.settle(offset(at + 2));
    }
    let blocks = table.snapshot(PARTITION).blocks;
    table.hidden.saved_until(offset(4_000));
    assert!(table.bytes() <= 4096, "{}", table.bytes());
    let saved = [0, 1, 700, 3_001, 3_990].map(|at| {
        (
            offset(at),
            blocks.iter().map(|it| it.count_from(offset(at))).sum(),
        )
    });
    let ranges = table.hidden.ranges(&saved);
    let counts = saved.map(|(at, _)| {
        ranges
            .iter()
            .map(|(start, end)| end.since(at.max(*start)))
            .sum::<u64>()
    });
    assert_eq!(counts, [2_000, 2_000, 1_650, 500, 5]);
}

#[test]
fn markers_and_states_of_version_1_stay_readable() {
    test_support::check_golden("transactions", |kind, bytes| match kind {
        "state" => {
            let table = TransactionTable::decode(&bytes, offset(9)).unwrap();
            (
                table.snapshot(PARTITION).state,
                format!("{:?} {:?}", table.open, table.hidden.recent),
            )
        }
        "runs" => {
            let formed_at = offset(30);
            let first = offset(2);
            let end = offset(20);
            let block = HiddenRunBlock {
                formed_at,
                first,
                end,
                count: 4,
                runs: bytes.clone(),
            };
            (
                bytes,
                format!("{:?}", [2, 3, 5, 19].map(|at| block.count_from(offset(at)))),
            )
        }
        _ => {
            let batch = marker(ProducerId(37), Outcome::Commit, offset(4), 9);
            let (_, record) = batch.records_in(batch.payload()).next().unwrap().unwrap();
            let written = [record.key.unwrap(), record.value.unwrap()].concat();
            (written, format!("{:?}", Marker::read(&batch).unwrap()))
        }
    });
}
