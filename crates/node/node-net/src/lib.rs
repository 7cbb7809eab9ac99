//! The parts of a node that run for each connection or message. The crate `node` starts them.
//!
//! [`client_ports`] passes connections to the doors. [`transport`] carries the calls between nodes, and [`cluster`]
//! exposes the transport to the broker.
//!
//! The `node` crate is built without optimisation, and an `async fn` is compiled in the crate that awaits it. So the
//! entry points that must be fast return boxed futures, which are compiled here.

pub mod client_ports;
pub mod cluster;
pub mod join_progress;
pub mod majority;
pub mod transport;
