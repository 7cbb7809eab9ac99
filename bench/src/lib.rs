//! The order of the rounds, and their statistics. Unlike the program, this needs no client library, so the workspace's tests
//! include it.

mod pairing;
mod summary;

pub use self::pairing::{PAIRS_MIN, Ratio, in_turn};
pub use self::summary::Summary;
