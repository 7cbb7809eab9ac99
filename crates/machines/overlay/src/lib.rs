//! The hypercube overlay: node neighbourhoods, replica placement, and dissemination of gossip topics.
//!
//! The crate has no clock, randomness or I/O.
//!
//! [`Hypercube`] holds the node ids. [`placement::place`] places a new topic's replicas, and [`placement::plan`] moves
//! replicas when nodes join or leave. [`Members`] defines a gossip topic's broadcast tree, and [`spread::Disseminator`]
//! is the state machine that each member runs. Edge nodes are outside the tree, and use [`feeds::EdgeFeeds`].
//!
//! A gossip topic has no leaders. Each node appends to its own *origin log*, which is replicated to the topic's other
//! members. In this crate, a *link* is the network connection to a peer.

#![no_std]

extern crate alloc;

mod assigned;
mod cube;
pub mod feeds;
mod hash;
mod members;
pub mod placement;
pub mod spread;
pub mod swarm;

pub use assigned::assigned_replicas;
pub use cube::{Hypercube, distance, nearness};
pub use hash::draw;
pub use members::{Members, Peer, SubcubeMembers, TreePosition};
