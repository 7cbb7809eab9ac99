//! The workload: a sequence of steps, the same for the same seed.

use std::fmt;

use model::Rng;

/// Partitions that live at the same time, at most.
pub(crate) const SLOTS: usize = 5;
/// The one whose segments grow so long that their indexes have more than one line.
pub(crate) const LONG_SLOT: usize = 4;

/// One thing done to the store.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    Append {
        slot: usize,
        records: u32,
        value_bytes: usize,
    },
    Commit,
    Flush,
    Checkpoint,
    /// One more piece of the next journal file.
    MakeJournal,
    /// The mark that covers the last group once appends pause.
    IdleMark,
    Create {
        slot: usize,
    },
    Drop {
        slot: usize,
    },
    /// Up to this share of what the partition holds.
    DeleteBefore {
        slot: usize,
        percent: u64,
    },
    /// Ends after this share of what the partition holds.
    Cut {
        slot: usize,
        percent: u64,
    },
    /// Writes the finished segments in this share of the partition again, as compaction does, with the same records.
    Rewrite {
        slot: usize,
        percent: u64,
    },
    /// After the clock has moved.
    Retain {
        advance_ms: i64,
    },
    /// From this share of what the partition holds.
    Read {
        slot: usize,
        percent: u64,
    },
    /// Closed in good order, opened again.
    Reopen,
}

/// The first `count` steps of `seed`.
pub(crate) fn steps(seed: u64, count: usize) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    // Two partitions from the start, so that no seed idles for long.
    let opening = [Step::Create { slot: 0 }, Step::Create { slot: 1 }];
    let rest = std::iter::repeat_with(|| match draw(&mut rng) {
        Step::Cut { slot, percent } if !cuts(seed) => Step::DeleteBefore { slot, percent },
        step => step,
    });
    opening.into_iter().chain(rest).take(count).collect()
}

/// Not in every seed, because the rest of one that cuts a log rarely has much in it.
const fn cuts(seed: u64) -> bool {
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
        450..655 => Step::Commit,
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
        910..920 => Step::Cut {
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

/// Mostly small, now and then larger than a page.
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
            Self::MakeJournal => f.write_str("make-journal"),
            Self::IdleMark => f.write_str("idle-mark"),
            Self::Create { slot } => write!(f, "create {slot}"),
            Self::Drop { slot } => write!(f, "drop {slot}"),
            Self::DeleteBefore { slot, percent } => write!(f, "delete-before {slot} {percent}%"),
            Self::Cut { slot, percent } => write!(f, "cut {slot} {percent}%"),
            Self::Rewrite { slot, percent } => write!(f, "rewrite {slot} {percent}%"),
            Self::Retain { advance_ms } => write!(f, "retain +{advance_ms}ms"),
            Self::Read { slot, percent } => write!(f, "read {slot} {percent}%"),
            Self::Reopen => f.write_str("reopen"),
        }
    }
}
