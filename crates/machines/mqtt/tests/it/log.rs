//! A model of one topic: several partitions, and successors that continue it under a new id.

use model::{Delivered, Offset, PartitionIndex, Record, Rng, TopicId};
use mqtt::Position;
use mqtt::fanout::ReadChunk;
use wire::Cursor;

pub(crate) struct Log {
    /// The partitions of the topic and of each successor.
    links: Vec<Vec<Vec<Delivered>>>,
}

pub(crate) struct Read {
    from: Cursor,
    records: Vec<Delivered>,
    end: Cursor,
}

impl Log {
    pub(crate) fn new(partitions: usize) -> Self {
        let links = vec![vec![Vec::new(); partitions]];
        Self { links }
    }

    pub(crate) fn add_successor(&mut self, partitions: usize) {
        self.links.push(vec![Vec::new(); partitions]);
    }

    pub(crate) fn append(&mut self, hash: usize, record: Record) -> Position {
        let link = self.links.len() - 1;
        let index = hash % self.links[link].len();
        let records = &mut self.links[link][index];
        let delivered = Delivered {
            partition: PartitionIndex(index as u32),
            offset: Offset::new(records.len() as u64).unwrap(),
            record,
        };
        let position = Position::of(link_id(link), &delivered);
        records.push(delivered);
        position
    }

    pub(crate) fn get(&self, at: Position) -> &Delivered {
        &self.links[link_index(at.link)][at.partition.0 as usize][at.offset.get() as usize]
    }

    pub(crate) fn end(&self) -> Cursor {
        let link = self.links.len() - 1;
        cursor(link, self.links[link].iter().map(Vec::len))
    }

    /// Returns up to `max` records of one link, with its partitions interleaved at random.
    pub(crate) fn read(&self, from: &Cursor, max: usize, rng: &mut Rng) -> Read {
        let mut link = link_index(from.topic());
        let offset = |index| {
            from.position(PartitionIndex(index as u32))
                .unwrap_or_default()
        };
        let mut next =
            Vec::from_iter((0..self.links[link].len()).map(|it| offset(it).get() as usize));
        let mut records = Vec::new();
        while records.len() < max {
            let partitions = &self.links[link];
            let unread =
                Vec::from_iter((0..next.len()).filter(|it| next[*it] < partitions[*it].len()));
            match rng.pick(&unread) {
                Some(&index) => {
                    records.push(partitions[index][next[index]].clone());
                    next[index] += 1;
                }
                None if records.is_empty() && link + 1 < self.links.len() => {
                    link += 1;
                    next = vec![0; self.links[link].len()];
                }
                None => break,
            }
        }
        Read {
            from: from.clone(),
            records,
            end: cursor(link, next),
        }
    }

    pub(crate) fn chunk<'a>(&self, read: &'a Read) -> ReadChunk<'a> {
        let later = link_index(read.end.topic()) + 1..self.links.len();
        ReadChunk {
            from: &read.from,
            records: &read.records,
            end: read.end.clone(),
            later: later.map(link_id).collect(),
            has_several_origins: false,
            late_before: None,
        }
    }
}

/// Returns true if a read from `cursor` reaches this record.
pub(crate) fn follows(record: Position, cursor: &Cursor) -> bool {
    let start = cursor.position(record.partition).unwrap_or_default();
    (record.link, record.offset) >= (cursor.topic(), start)
}

pub(crate) fn cursor(link: usize, offsets: impl IntoIterator<Item = usize>) -> Cursor {
    let offsets = offsets
        .into_iter()
        .map(|it| Offset::new(it as u64).unwrap());
    Cursor::new(link_id(link), (0..).map(PartitionIndex).zip(offsets))
}

pub(crate) const fn link_id(index: usize) -> TopicId {
    TopicId::from_bytes([index as u8 + 1; 16])
}

fn link_index(id: TopicId) -> usize {
    usize::from(id.as_bytes()[0]) - 1
}
