//! Tests of the hypercube, placement and dissemination, for many cluster sizes.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod backoff;
mod clusters;
mod cube;
mod feeds;
mod least;
mod members;
mod movement;
mod placing;
mod spread;
