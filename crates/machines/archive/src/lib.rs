//! The contents of a backup, and the calls by which `hark backup` and `hark restore` read and restore them.
//!
//! [`contents`] has the types for topics, groups, users and other cluster state.
//!
//! A [`Request`] or [`Response`] carries them between the command and a node, and a [`Manifest`] lists them in a
//! backup's directory. All share one encoding, which `codec.rs` lists field by field.

#![no_std]

extern crate alloc;

mod calls;
mod codec;
pub mod contents;
mod manifest;

pub use calls::{
    AppendLogRequest, BatchPage, ClusterSummary, CommitPause, LogCut, ReadLogRequest, Request,
    Response, TopicState,
};
pub use codec::{ArchiveFormat, Versioned, decode, encode, reread};
pub use manifest::{BackupProgress, ChunkFile, CopiedLog, CopiedTopic, DataFile, Manifest};
