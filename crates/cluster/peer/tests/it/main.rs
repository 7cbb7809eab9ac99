//! Connections between nodes, over real sockets on the loopback interface.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking, and its helpers are part of it"
)]

mod callbacks;
mod calls;
mod codec;
mod disconnects;
mod handshake;
mod limits;
mod membership;
mod node;
mod overload;
mod raw;
mod slow_link;
mod tls;
