//! Code shared by all commands: exit codes, output, logins, settings files, units and signals.

pub mod access;
pub mod advice;
pub mod context;
pub mod exit;
pub mod hand_written;
pub mod list;
pub mod mode;
pub mod output;
pub mod peers_file;
pub mod prompt;
pub mod serve_variables;
pub mod stop;
pub mod text;
pub mod time;
pub mod units;
