//! The Kafka door's APIs for administration. `apis` has one file for each API.
//!
//! Release builds do not optimise this crate, so the data path must not enter it.

mod acl;
mod apis;
mod assignment;
mod configs;
mod items;
mod quotas;

pub use apis::APIS;
