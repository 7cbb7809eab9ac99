//! The parts of a node that run for each connection or message. The crate `node` starts them.
//!
//! [`client_ports`] passes connections to the doors. [`transport`] carries the calls between nodes, and [`cluster`]
//! offers it to the broker.
//!
//! `node` is not optimised, and compiles each `async fn` that it awaits. So the entry points that must be fast return
//! boxed futures.

pub mod client_ports;
pub mod cluster;
pub mod join_progress;
pub mod majority;
pub mod transport;
