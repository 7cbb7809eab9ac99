//! The event log format: one JSON event per line. Timestamps (`at`, `since`) are microseconds since the Unix epoch, and
//! latencies (`waits`) are microseconds.
//!
//! A *run* is one execution of `hark load` or `hark verify`. Its *senders* publish messages, and its *receivers* read
//! them. A sender numbers its messages from 0 in each partition, because order is guaranteed only within a partition.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The format version that this release writes and reads.
pub const FORMAT: u32 = 1;

/// One log line. Each event belongs to the run of the preceding [`StartEvent`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Start(StartEvent),
    Sender {
        sender: u32,
        /// The first node that the sender tries.
        node: String,
    },
    /// A receiver determined the position in the topic from which it reads.
    Receiver(Receiver),
    Acknowledged(AckEvent),
    /// A sender stopped with unacknowledged messages. The cluster may or may not have stored each of them, but must not
    /// have stored one twice.
    Unacknowledged {
        at: u64,
        /// Creation time of the oldest of these messages.
        since: u64,
        sender: u32,
        partition: u32,
        count: u64,
    },
    /// A receiver got consecutively numbered messages from one sender.
    Received(ReceiveEvent),
    /// A receiver got corrupted messages, or messages from another program.
    Strange(UnexpectedMessages),
    /// A receiver stopped, because it reached the end of the topic or timed out.
    Stopped {
        /// Time of the receiver's last poll.
        at: u64,
        receiver: u32,
    },
    /// The run injected a fault into a node.
    Fault {
        at: u64,
        what: String,
    },
    /// The run reported a failure that the other events do not show.
    Problem {
        what: String,
    },
    End {
        at: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartEvent {
    pub format: u32,
    pub at: u64,
    pub run: u32,
    /// `load` or `verify`.
    pub command: String,
    pub topic: String,
    /// A human-readable summary of the run's options.
    pub setup: String,
    /// The node names, keyed by the text that identifies a node in the other events, such as `node 2` or an address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_names: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    pub at: u64,
    pub receiver: u32,
    pub name: String,
    pub duty: DeliveryExpectation,
}

/// The messages that a receiver must get. All variants include the messages of its own run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryExpectation {
    /// Only the messages of the receiver's own run.
    Own,
    /// Like `Own`, but duplicated and reordered messages are allowed, because the receiver is a consumer group.
    Group,
    /// Its own run's messages, and those that other runs publish while the receiver reads.
    New,
    /// Its own run's messages, and all that other runs published before the receiver stopped.
    All,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckEvent {
    pub at: u64,
    /// The time of the first attempt to publish the batch.
    pub since: u64,
    pub sender: u32,
    pub partition: u32,
    pub first: u64,
    pub offset: u64,
    pub bytes: u64,
    /// True if the cluster deduplicated the batch as a retry.
    pub is_repeated: bool,
    /// Each message's latency from creation to acknowledgement.
    pub waits: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiveEvent {
    pub at: u64,
    pub receiver: u32,
    pub run: u32,
    /// The sender's id within `run`, which is the run that published the messages.
    pub sender: u32,
    /// The partition for which the sender numbered the messages, as recorded in the messages themselves.
    pub partition: u32,
    /// The partition that the messages were read from. In a gossip topic, this is an origin log.
    pub log: u32,
    pub first: u64,
    pub count: u64,
    /// Each message's latency from creation to delivery. Empty for a receiver that reads old messages.
    pub waits: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnexpectedMessages {
    pub receiver: u32,
    /// True if the messages begin like those of a sender but fail validation. False if another program published them.
    pub is_corrupted: bool,
    pub count: u64,
    /// Partition of the first such message. The report shows that message as an example.
    pub partition: u32,
    pub offset: u64,
    /// The example's key, truncated.
    pub key: String,
    /// The example's value, truncated.
    pub message: String,
}
