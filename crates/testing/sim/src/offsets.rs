//! Checks the offsets of one partition through restarts, restored disks, changes of mode and absent nodes. The catalog
//! and [`Continuity`] run as shipped.
//!
//! Each change of mode creates a successor topic, called a *link*, that continues the offsets. If the end of a log
//! cannot be proven, the offsets *jump* to a higher value that is derived from the time.
//!
//! | id | invariant |
//! |---|---|
//! | O1 | no offset names two records |
//! | O2 | a partition's start never changes once it is known |
//! | O3 | offsets are dense, unless a disk was suspect since the last append, or a change had to do without the node |

#![expect(
    clippy::expect_used,
    reason = "a refused setup is a bug in the simulator"
)]

use std::ops::Range;
use std::time::Duration;

use catalog::{
    Addresses, Catalog, Command, FinalOffset, Registration, TopicSettings, VERSION_OF_DENSE_OFFSETS,
};
use model::{
    BootId, ClusterId, LeaderEpoch, Mode, NodeId, Offset, OriginEpoch, PartitionId, PartitionIndex,
    Rng, Site, StorageId, Timestamp, TopicId,
};
use replica::continuity::{Continuity, DirectoryState, OwnLogState, ReplicaComparison};

use crate::Violation;
use crate::check::ensure;

const STEPS: u32 = 40;
const LINKS_MAX: usize = 5;
const PARTITION: PartitionIndex = PartitionIndex(0);
/// The time between two steps. It exceeds one second, which is the resolution of the times from which offset jumps are
/// derived.
const STEP: Duration = Duration::from_secs(2);

/// The data directory of the node that writes the partition.
#[derive(Clone, Copy, Default)]
struct Disk {
    continuity: Continuity,
    /// For each link, the end of the log and the epoch of its last batch.
    logs: [(Offset, Option<LeaderEpoch>); LINKS_MAX],
}

/// The topic between two changes of its mode.
struct Link {
    id: TopicId,
    mode: Mode,
    created: Timestamp,
    start: Option<Offset>,
    /// The end offsets of the replicas on two other nodes. In leader mode, both have every record.
    replicas: [Offset; 2],
    is_open_in_this_boot: bool,
    is_closed_by_its_node: bool,
    may_jump: bool,
}

struct World {
    random: Rng,
    now: Timestamp,
    catalog: Catalog,
    links: Vec<Link>,
    disk: Disk,
    backup: Disk,
    /// The offsets of all records that a client may have seen, each with the index of its link.
    used: Vec<(usize, Range<Offset>)>,
    /// The end of every append, even if it was lost later.
    ends: Vec<Offset>,
    has_missed_a_node: bool,
}

/// Runs one random schedule and returns the number of appends.
pub fn run(seed: u64) -> Result<u32, Violation> {
    let mut world = World::new(seed);
    // Each seed enables its own kinds of faults. A quarter enable none, and their offsets must have no gaps at all.
    let has_disk_faults = seed % 2 == 1;
    let has_absences = seed % 4 >= 2;
    let mut appends = 0;
    for _ in 0..STEPS {
        world.now = world.now.after(STEP);
        let link = world.random.below(world.links.len() as u64) as usize;
        match world.random.below(16) {
            0..=3 => appends += u32::from(world.append(world.links.len() - 1)?),
            // Append to any link, like a node that has not learned of the later changes of mode.
            4 => appends += u32::from(world.append(link)?),
            5 | 6 => world.replicate(link),
            7 => world.switch(),
            8 | 9 => world.close(link),
            10 => world.boot(DirectoryState::Current),
            11 if has_absences => world.act_for_absent_node(link),
            12 if has_disk_faults => world.boot(DirectoryState::Unconfirmed),
            13 if has_disk_faults => world.restore(),
            _ => world.backup = world.disk,
        }
        world.check_starts()?;
    }
    Ok(appends)
}

impl World {
    fn new(seed: u64) -> Self {
        let now = Timestamp::from_millis(1_790_000_000_000).unwrap_or_default();
        let mut world = Self {
            random: Rng::new(seed),
            now,
            catalog: Catalog::default(),
            links: Vec::new(),
            disk: Disk::default(),
            backup: Disk::default(),
            used: Vec::new(),
            ends: Vec::new(),
            has_missed_a_node: false,
        };
        let cluster = ClusterId::from_bytes([1; 16]);
        world.apply(&Command::Found { cluster });
        world.apply(&Command::Register(registration(now)));
        world.apply(&Command::RaiseVersion {
            version: VERSION_OF_DENSE_OFFSETS,
        });
        let id = world.add_link(Mode::Gossip);
        world.apply(&Command::PlaceTopic {
            id,
            name: "events".parse().expect("the name is valid"),
            places: Vec::new(),
            copies: None,
            mode: Mode::Gossip,
            settings: TopicSettings::default(),
            created: now,
        });
        world
    }

    fn apply(&mut self, command: &Command) {
        self.catalog
            .apply(command)
            .expect("the simulator proposes only valid commands");
    }

    fn add_link(&mut self, mode: Mode) -> TopicId {
        let id = TopicId::from_bytes([1 + self.links.len() as u8; 16]);
        self.links.push(Link {
            id,
            mode,
            created: self.now,
            start: None,
            replicas: [Offset::ZERO; 2],
            is_open_in_this_boot: false,
            is_closed_by_its_node: false,
            may_jump: false,
        });
        id
    }

    fn switch(&mut self) {
        if let Some(&Link { id, mode, .. }) =
            self.links.last().filter(|_| self.links.len() < LINKS_MAX)
        {
            let (mode, places) = match mode {
                Mode::Gossip => (Mode::Leader, vec![vec![NodeId(0)]]),
                Mode::Leader => (Mode::Gossip, Vec::new()),
            };
            let next = self.add_link(mode);
            self.apply(&Command::SwitchMode {
                id,
                next,
                mode,
                places,
                at: self.now,
            });
        }
    }

    fn boot(&mut self, directory: DirectoryState) {
        self.disk.continuity = self.disk.continuity.after_boot(directory, self.now);
        for link in &mut self.links {
            link.is_open_in_this_boot = false;
            link.may_jump |= directory != DirectoryState::Current;
        }
    }

    /// Restarts the node on an empty disk, on a copy that it recognises as one, or on a snapshot of the running
    /// machine, which looks like a power cut.
    fn restore(&mut self) {
        let kind = self.random.below(3);
        self.disk = if kind == 0 {
            Disk::default()
        } else {
            self.backup
        };
        if kind < 2 {
            return self.boot(DirectoryState::Outdated);
        }
        // Records that are neither in the snapshot nor on another node leave no trace, so their offsets may be reused.
        for (link, offsets) in &mut self.used {
            let replicated = self.links[*link].replicas.into_iter().max();
            offsets.end = offsets.end.min(
                replicated
                    .max(Some(self.disk.logs[*link].0))
                    .unwrap_or_default(),
            );
        }
        self.boot(DirectoryState::Unconfirmed);
    }

    /// Asks the reachable replicas of link `at` for their end offsets. Returns the highest one, and whether it is
    /// proven that no later offset was used.
    fn recover(&mut self, at: usize) -> (Offset, bool) {
        let link = &self.links[at];
        let (end, last_epoch) = self.disk.logs[at];
        if link.mode == Mode::Leader {
            return (link.replicas[0], true);
        }
        let answers = link
            .replicas
            .map(|end| (self.random.below(3) > 0).then_some(end));
        let furthest = answers.into_iter().flatten().fold(end, Ord::max);
        let replicas = if furthest > end {
            ReplicaComparison::SomeAhead
        } else if answers.contains(&None) {
            ReplicaComparison::SomeSilent
        } else {
            ReplicaComparison::NoneAhead
        };
        let log = OwnLogState {
            created: link.created,
            last_epoch,
            replicas,
        };
        (furthest, self.disk.continuity.check(&log).is_ok())
    }

    fn append(&mut self, at: usize) -> Result<bool, Violation> {
        let Link {
            start: Some(start),
            is_closed_by_its_node: false,
            is_open_in_this_boot,
            ..
        } = self.links[at]
        else {
            return Ok(false);
        };
        let (end, is_proven) = if is_open_in_this_boot {
            (self.disk.logs[at].0, true)
        } else {
            self.recover(at)
        };
        let first = if is_proven {
            end.max(start)
        } else if at + 1 < self.links.len() {
            // Skip this case. Records after a jump in a superseded link would be republished in its successor, which
            // this model does not simulate.
            return Ok(false);
        } else {
            OriginEpoch::after(end, self.now).first_offset()
        };
        let offsets = first..first.saturating_add(1 + self.random.below(999));
        let reused = self
            .used
            .iter()
            .find(|(_, it)| it.start.max(first) < it.end.min(offsets.end));
        ensure(reused.is_none(), "O1", || {
            format!("link {at} assigns {offsets:?}, after {reused:?}")
        })?;
        ensure(is_proven || self.links[at].may_jump, "O3", || {
            format!("link {at} jumps from {end} to {first}")
        })?;
        self.disk.logs[at] = (offsets.end, Some(self.disk.continuity.epoch()));
        let link = &mut self.links[at];
        link.is_open_in_this_boot = true;
        link.may_jump = false;
        if link.mode == Mode::Leader {
            link.replicas = [offsets.end; 2];
        }
        self.ends.push(offsets.end);
        self.used.push((at, offsets));
        Ok(true)
    }

    fn replicate(&mut self, at: usize) {
        let replica = &mut self.links[at].replicas[self.random.below(2) as usize];
        *replica = self.disk.logs[at].0.max(*replica);
    }

    /// Lets the node learn that link `at` has a successor, and report the link's final offset to the catalog.
    fn close(&mut self, at: usize) {
        if at + 1 < self.links.len() {
            let (end, is_proven) = self.recover(at);
            self.links[at].is_closed_by_its_node = true;
            self.has_missed_a_node |= !is_proven && self.links[at].may_jump;
            self.report(at, end, is_proven);
        }
    }

    fn act_for_absent_node(&mut self, at: usize) {
        let Some(&Link { id: topic, .. }) = self.links.get(at + 1) else {
            return;
        };
        self.has_missed_a_node = true;
        match self.links[at].mode {
            Mode::Gossip => self.report(at, self.links[at].replicas[0], false),
            Mode::Leader => self.apply(&Command::JumpOffsets {
                topic,
                partitions: vec![PARTITION],
            }),
        }
    }

    fn report(&mut self, at: usize, end: Offset, is_proven: bool) {
        let ends = vec![FinalOffset {
            partition: PARTITION,
            leader_epoch: LeaderEpoch(0),
            end,
            is_proven,
        }];
        self.apply(&Command::ClosePartitions {
            topic: self.links[at].id,
            ends,
        });
    }

    fn check_starts(&mut self) -> Result<(), Violation> {
        for (at, link) in self.links.iter_mut().enumerate() {
            let span = self.catalog.span(PartitionId {
                topic: link.id,
                index: PARTITION,
            });
            let start = span.first();
            let known = std::mem::replace(&mut link.start, start);
            ensure(known.is_none() || known == start, "O2", || {
                format!("the start of link {at} moves from {known:?} to {start:?}")
            })?;
            let follows_a_record = |start| start == Offset::ZERO || self.ends.contains(&start);
            let is_dense = known.is_some() || start.is_none_or(follows_a_record);
            ensure(is_dense || self.has_missed_a_node, "O3", || {
                format!("link {at} starts at {start:?}")
            })?;
        }
        Ok(())
    }
}

fn registration(at: Timestamp) -> Registration {
    Registration {
        id: None,
        site: Site::EVERYWHERE,
        storage: StorageId::from_bytes([2; 16]),
        boot: BootId::from_bytes([3; 16]),
        known_boots: Vec::new(),
        addresses: Addresses {
            peer: "node:7946".to_owned(),
            http: "node:7070".to_owned(),
        },
        rack: None,
        holder_is_alive: false,
        at,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn offsets_are_dense_and_never_reused() {
        let seeds = test_support::scaled(1_000, 10_000_u32);
        let appends = (0..seeds.into())
            .map(|seed| super::run(seed).unwrap_or_else(|it| panic!("seed {seed}: {it:?}")));
        assert!(appends.sum::<u32>() > 4 * seeds);
    }
}
