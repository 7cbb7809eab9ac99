//! A work queue, as a state machine without I/O.

#![no_std]
