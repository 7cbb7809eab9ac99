//! Reads the user's input to all commands: login options, settings files, invitations and prompts.
//!
//! This crate and its parsers are compiled without optimisation, so the crates that handle records depend on `terminal`
//! instead of this crate.

pub mod access;
pub mod hand_written;
pub mod invitation;
pub mod mode;
pub mod peers_file;
pub mod prompt;
pub mod settings;
