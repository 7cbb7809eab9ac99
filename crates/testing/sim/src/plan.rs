//! Generates the storage workload from a seed.

use std::fmt;

use model::Rng;

/// Maximum number of partitions that exist at once.
pub(crate) const SLOTS: usize = 5;
/// The slot whose segments are large enough to have several index entries.
pub(crate) const LONG_SLOT: usize = 4;

/// One operation on the store. `percent` selects an offset within the partition's records.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    Append {
        slot: usize,
        records: u32,
        value_bytes: usize,
    },
    /// Runs [`Self::WriteInPlace`], and then [`Self::WriteGroup`].
    Commit,
    WriteInPlace,
    WriteGroup,
    Flush,
    Checkpoint,
    /// Preallocates another piece of the next journal file.
    MakeJournal,
    /// Writes the marker that confirms the last group commit, as the log does when appends pause.
    IdleMark,
    /// Creates the slot's partition. If it exists, writes its settings again.
    Create {
        slot: usize,
    },
    Drop {
        slot: usize,
    },
    DeleteBefore {
        slot: usize,
        percent: u64,
    },
    Truncate {
        slot: usize,
        percent: u64,
    },
    /// Rewrites finished segments as compaction does, but keeps all records.
    Rewrite {
        slot: usize,
        percent: u64,
    },
    Retain {
        advance_ms: i64,
    },
    Read {
        slot: usize,
        percent: u64,
    },
    Reopen,
}

impl Step {
    pub(crate) const fn append(slot: usize, records: u32, value_bytes: usize) -> Self {
        Self::Append {
            slot,
            records,
            value_bytes,
        }
    }
}

pub(crate) fn steps(seed: u64, count: usize) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    // Start with two partitions, so that early steps have an effect.
    let opening = [Step::Create { slot: 0 }, Step::Create { slot: 1 }];
    let rest = std::iter::repeat_with(|| match draw(&mut rng) {
        Step::Truncate { slot, percent } if !truncates(seed) => {
            Step::DeleteBefore { slot, percent }
        }
        step => step,
    });
    opening.into_iter().chain(rest).take(count).collect()
}

/// Returns whether a seed truncates logs. Most do not, because truncation keeps the logs short.
const fn truncates(seed: u64) -> bool {
    seed % 4 == 2
}

fn draw(rng: &mut Rng) -> Step {
    let slot = rng.below(SLOTS as u64) as usize;
    match rng.below(1000) {
        0..450 => Step::Append {
            slot,
            records: 1 + rng.below(3) as u32,
            value_bytes: value_bytes(slot, rng),
        },
        450..595 => Step::Commit,
        595..625 => Step::WriteInPlace,
        625..655 => Step::WriteGroup,
        655..760 => Step::Flush,
        760..785 => Step::MakeJournal,
        785..835 => Step::Checkpoint,
        835..860 => Step::IdleMark,
        860..885 => Step::Create { slot },
        885..895 => Step::Drop { slot },
        895..910 => Step::DeleteBefore {
            slot,
            percent: rng.below(101),
        },
        910..920 => Step::Truncate {
            slot,
            percent: rng.below(101),
        },
        920..935 => Step::Rewrite {
            slot,
            percent: rng.below(101),
        },
        935..950 => Step::Retain {
            advance_ms: 1 + rng.below(2_000) as i64,
        },
        950..990 => Step::Read {
            slot,
            percent: rng.below(100),
        },
        _ => Step::Reopen,
    }
}

/// Draws a value size: usually small, sometimes several kilobytes.
fn value_bytes(slot: usize, rng: &mut Rng) -> usize {
    let large = if slot == LONG_SLOT { 40 } else { 10 };
    let bytes = if rng.chance(large) {
        1_000 + rng.below(3_000)
    } else {
        20 + rng.below(400)
    };
    bytes as usize
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append {
                slot,
                records,
                value_bytes,
            } => {
                write!(f, "append {slot} {records}x{value_bytes}")
            }
            Self::Commit => f.write_str("commit"),
            Self::Flush => f.write_str("flush"),
            Self::Checkpoint => f.write_str("checkpoint"),
            Self::WriteInPlace => f.write_str("write-in-place"),
            Self::WriteGroup => f.write_str("write-group"),
            Self::MakeJournal => f.write_str("make-journal"),
            Self::IdleMark => f.write_str("idle-mark"),
            Self::Create { slot } => write!(f, "create {slot}"),
            Self::Drop { slot } => write!(f, "drop {slot}"),
            Self::DeleteBefore { slot, percent } => write!(f, "delete-before {slot} {percent}%"),
            Self::Truncate { slot, percent } => write!(f, "cut {slot} {percent}%"),
            Self::Rewrite { slot, percent } => write!(f, "rewrite {slot} {percent}%"),
            Self::Retain { advance_ms } => write!(f, "retain +{advance_ms}ms"),
            Self::Read { slot, percent } => write!(f, "read {slot} {percent}%"),
            Self::Reopen => f.write_str("reopen"),
        }
    }
}
