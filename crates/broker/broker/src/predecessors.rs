//! The upkeep of the records that a topic has from before a restore, or a change of mode or partitions.

mod compaction;
mod copying;
