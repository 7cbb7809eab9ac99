//! Ordered maps and sets, and a sort, that compile to little machine code.
//!
//! Each instantiation of `BTreeMap`, and each comparator passed to `slice::sort`, compiles to its own copy of a large
//! algorithm. [`SortedMap`] and [`SortedSet`] have the same methods and semantics as the standard B-trees, but keep
//! their entries in short sorted vectors. All callers of [`Order`] share one compiled sort.

#![no_std]

extern crate alloc;

mod chunks;
mod entry;
pub mod iter;
mod map;
mod order;
mod set;
#[cfg(test)]
mod tests;

pub use self::entry::{Entry, OccupiedEntry, VacantEntry};
pub use self::map::SortedMap;
pub use self::order::Order;
pub use self::set::SortedSet;
