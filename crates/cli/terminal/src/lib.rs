//! Code shared by all commands: exit codes, output, units and signals.

pub mod advice;
pub mod context;
pub mod exit;
pub mod list;
pub mod output;
pub mod serve_variables;
pub mod stop;
pub mod text;
pub mod time;
pub mod units;
