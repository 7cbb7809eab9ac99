//! The timed loops of `hark bench`: over a [`connection`], or [`in_process`].

pub mod connection;
pub mod in_process;
