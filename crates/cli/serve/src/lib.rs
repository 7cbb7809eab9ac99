//! The commands that link the server: `hark serve`, [`hark discovery`](discovery) and [`hark export`](export).
//!
//! `hark serve` turns its `options` and its [`invitation`] into a `plan`, sets up `logging` and signals, starts a
//! [`node::Node`], and prints the `banner`. `exit_code` maps the node's errors to exit codes.

mod banner;
mod check;
mod data_directory;
pub mod discovery;
mod exit_code;
pub mod export;
pub mod invitation;
mod logging;
mod options;
mod plan;
mod port_options;
mod process;
mod serve;
mod shorthands;
mod sources;
mod supervisor;

pub use data_directory::{lock_directory, standalone_broker};
pub use options::{EngineArg, ServeOptions};
pub use plan::storage_keys;
pub use process::ListeningPorts;
pub use serve::serve;
pub use sources::SettingSources;
