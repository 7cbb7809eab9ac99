//! The commands that measure and check Hark: `hark load`, `verify`, `analyze`, `bench` and `simulate`.
//!
//! This crate is compiled without optimisation even in release builds, so per-message work belongs in [`traffic`].

pub mod analyze;
pub mod bench;
pub mod load;
pub mod simulate;
pub mod verify;
