//! Reads the user's input to all commands: login options, settings files, invitations and prompts.
//!
//! This crate and its parsers are not optimised, so the crates that handle records use only `terminal`.

pub mod access;
pub mod hand_written;
pub mod invitation;
pub mod mode;
pub mod peers_file;
pub mod prompt;
pub mod settings;
