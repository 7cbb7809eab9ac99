//! The Kafka door's APIs for administration. `apis` has one file for each API.
//!
//! Release builds compile this crate without optimisation, so the data path must not call into it.

mod acl;
mod apis;
mod assignment;
mod configs;
mod items;
mod quotas;

pub use apis::APIS;
