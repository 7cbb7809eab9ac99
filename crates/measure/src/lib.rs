//! The commands that try Hark out and measure it: `hark bench`, `verify`, `simulate` and `local`.

pub mod bench;
pub mod local;
pub mod simulate;
pub mod verify;
