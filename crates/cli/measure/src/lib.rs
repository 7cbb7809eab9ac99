//! The commands that measure and check Hark: `hark load`, `verify`, `analyze`, `bench` and `simulate`.
//!
//! This crate is not optimised. Work for each message belongs in [`traffic`].

pub mod analyze;
pub mod bench;
pub mod load;
pub mod simulate;
pub mod verify;
