//! Maintains the records in a topic's predecessors, which date from before a restore or a change of mode or partition
//! count.

mod compaction;
mod copying;
