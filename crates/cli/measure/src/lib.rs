//! The commands that measure and check Hark: `hark load`, `verify`, `analyze`, `bench` and `simulate`.

pub mod analyze;
pub mod bench;
pub mod load;
pub mod simulate;
mod traffic;
pub mod verify;
