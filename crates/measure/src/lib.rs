//! The commands that measure and check Hark: `hark bench`, `verify` and `simulate`.

pub mod bench;
pub mod simulate;
pub mod verify;
