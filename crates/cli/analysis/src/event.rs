//! What a run logs: one event in each line, as JSON. Times are microseconds since 1970, waits are microseconds.
//!
//! A sender numbers its messages from 0 in each partition, because that is where their order holds.

use serde::{Deserialize, Serialize};

/// The format that this release writes and reads.
pub const FORMAT: u32 = 1;

/// One line. All after a [`Start`] belong to its run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A run begins.
    Start(Start),
    /// A sender begins.
    Sender {
        /// Its number in the run.
        sender: u32,
        /// The node that it tries first.
        node: String,
    },
    /// A receiver has its place in the topic.
    Receiver(Receiver),
    /// A batch is on disk.
    Acknowledged(Acknowledged),
    /// A sender ends without an answer for some messages. Each is there once or not at all.
    Unacknowledged {
        /// When it gave up.
        at: u64,
        /// When the first of them was made.
        since: u64,
        /// Its number.
        sender: u32,
        /// Their partition.
        partition: u32,
        /// How many.
        count: u64,
    },
    /// Messages of one sender came in the order of their numbers.
    Received(Received),
    /// Messages came that no run has made in this form.
    Strange(Strange),
    /// A receiver ends. It has read all that there was, or has waited in vain.
    Stopped {
        /// When it asked last.
        at: u64,
        /// Its number.
        receiver: u32,
    },
    /// The run has done something to a node.
    Fault {
        /// When.
        at: u64,
        /// What, for a person.
        what: String,
    },
    /// The run itself has found something wrong.
    Problem {
        /// What, for a person.
        what: String,
    },
    /// The run ends.
    End {
        /// When.
        at: u64,
    },
}

/// See [`Event::Start`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// [`FORMAT`].
    pub format: u32,
    /// When.
    pub at: u64,
    /// The number in all its messages.
    pub run: u32,
    /// `load` or `verify`.
    pub command: String,
    /// Where they go.
    pub topic: String,
    /// How the run is set up, for a person.
    pub setup: String,
}

/// See [`Event::Receiver`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// When.
    pub at: u64,
    /// Its number in the run.
    pub receiver: u32,
    /// For a person.
    pub name: String,
    /// What it must be given.
    pub duty: Duty,
}

/// What a receiver must be given, besides all messages of its own run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Duty {
    /// Nothing.
    Own,
    /// Nothing, and it is a group, which may get messages again when members change.
    Group,
    /// What other runs send to the topic while it reads.
    New,
    /// What other runs have sent to the topic until it ends.
    All,
}

/// See [`Event::Acknowledged`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledged {
    /// When the answer came.
    pub at: u64,
    /// When it was first sent.
    pub since: u64,
    /// Its number.
    pub sender: u32,
    /// Where the batch went.
    pub partition: u32,
    /// The number of its first message.
    pub first: u64,
    /// The offset of that message.
    pub offset: u64,
    /// Its size.
    pub bytes: u64,
    /// Whether it was sent again although it was there.
    pub is_repeated: bool,
    /// For each message, the time from its making to the answer.
    pub waits: Vec<u64>,
}

/// See [`Event::Received`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Received {
    /// When.
    pub at: u64,
    /// Its number.
    pub receiver: u32,
    /// The run that has made the messages.
    pub run: u32,
    /// Their sender in that run.
    pub sender: u32,
    /// The partition in which they are numbered.
    pub partition: u32,
    /// The partition that they came from. In a gossiped topic that is the log of a node.
    pub log: u32,
    /// The number of the first.
    pub first: u64,
    /// How many.
    pub count: u64,
    /// For each, the time from its making until now; empty for a receiver that reads the past.
    pub waits: Vec<u64>,
}

/// See [`Event::Strange`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Strange {
    /// Its number.
    pub receiver: u32,
    /// Whether they look like messages of a run and fail their checksum. Otherwise other programs have published them.
    pub is_corrupted: bool,
    /// How many.
    pub count: u64,
    /// Of the first.
    pub partition: u32,
    /// Of the first.
    pub offset: u64,
    /// The beginning of its key.
    pub key: String,
    /// The beginning of its message.
    pub message: String,
}
