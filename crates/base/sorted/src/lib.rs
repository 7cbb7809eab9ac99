//! Ordered maps and sets, and a sort, that compile to little machine code.
//!
//! Each type of `BTreeMap`, and each order given to `slice::sort`, is compiled to a copy of a large algorithm.
//! [`SortedMap`] and [`SortedSet`] have the methods of the standard B-trees, with the same meaning, but keep their
//! entries in short sorted vectors. All callers of [`Order`] share one sort.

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
