//! The hypercube: where each node is, who its neighbours are, and where replicas are placed.
//!
//! Pure: no clock, no randomness, no input or output.
//!
//! Where to start: [`Cube`] is the map, [`placement::place`] puts a new topic on it,
//! [`placement::plan`] says what must move when nodes come and go. [`Members`] are those who take part in a gossiped
//! topic, [`spread::Spread`] is what one of them does.

#![no_std]

extern crate alloc;

mod cube;
mod hash;
mod homes;
mod members;
pub mod placement;
pub mod spread;
pub mod swarm;

pub use cube::{Cube, distance, nearness};
pub use hash::draw;
pub use homes::homes;
pub use members::{Across, Members, Peer, Route};
