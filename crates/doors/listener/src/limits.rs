//! The limits for clients, and the errors of requests that exceed them.

use std::time::Duration;

use memory::Plan;
use model::limits::{HTTP_BODY_BYTES_MAX, HTTP_CONNECTIONS_MAX, HTTP_HEADER_TIMEOUT};
use thiserror::Error;

use crate::UNCOUNTED_BYTES;

/// How much time, memory and how many connections clients may take. The defaults are those of a node.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Time to send a request's head.
    pub header_timeout: Duration,
    /// Longest pause within a body.
    pub body_timeout: Duration,
    /// Longest pause between two requests.
    pub idle_timeout: Duration,
    /// Time between two pings of HTTP/2.
    pub ping_interval: Duration,
    /// Longest time in which a client takes nothing of an answer.
    pub write_timeout: Duration,
    /// Time for a large request, or a large answer that cannot be read again, while others wait for the memory.
    pub slow_timeout: Duration,
    /// How long a request waits for memory.
    pub memory_timeout: Duration,
    /// Time for connections to finish once the listener closes.
    pub drain_timeout: Duration,
    /// Largest body, and largest message within a stream.
    pub body_bytes_max: usize,
    /// Most connections at once, 1 or more.
    pub connections_max: usize,
    /// Memory for requests and answers.
    pub memory: Plan,
}

/// Why a request was given up. Doors map it to their own status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum LimitError {
    /// No memory for the request became free in time.
    #[error(
        "requests take at most {0} bytes of the node's memory, and others have them; try again, or give the node more memory"
    )]
    RequestMemory(usize),
    /// The same for its answer.
    #[error(
        "many clients have yet to take their answers, and the node has no memory for this one; try again, or give the node more memory"
    )]
    AnswerMemory,
    /// A slow upload lost its memory.
    #[error(
        "this came slowly, and others need the memory for it; try again, or send it in smaller parts"
    )]
    TooSlow,
    /// The body stopped coming.
    #[error("the rest of the body did not arrive in time (the limit is fixed); send it again")]
    BodyTimeout,
    /// The connection ended within the body.
    #[error("the body ended too early, or its chunks are invalid")]
    BodyBroken,
    /// The body exceeds this size.
    #[error("the body is larger than {0} bytes (the limit is fixed); send it in smaller parts")]
    BodyTooLarge(usize),
    /// The same after decompression.
    #[error(
        "the body is larger than {0} bytes after decompression (the limit is fixed); send it in smaller parts"
    )]
    ExpandsTooMuch(usize),
    /// The body is not compressed as its head says.
    #[error("the body is not valid gzip, as 'content-encoding' says")]
    InvalidGzip,
    /// The thread that decompresses has failed.
    #[error("the body could not be decompressed")]
    DecompressionFailed,
    /// All connections are in use.
    #[error(
        "the node takes at most {0} client connections, and has as many; use fewer, or another node. Below {most}, \
         raise `ulimit -n` or give the node more memory", most = model::limits::HTTP_CONNECTIONS_MAX
    )]
    Connections(usize),
    /// All connections for readers are in use.
    #[error(
        "{0} clients read from the node or wait for records, and it keeps its other connections for short requests; \
         use another node, or try again later. Their number depends on the node's memory and on `ulimit -n`"
    )]
    Readers(usize),
    /// The connection has as many streaming calls as it can.
    #[error(
        "this connection has {max} streaming calls, and keeps its other streams for short ones (the limit is fixed); end \
         some, or open another channel",
        max = model::limits::HTTP2_STREAMING_CALLS_MAX
    )]
    StreamingCalls,
    /// No file descriptor is left.
    #[error(
        "the node may not open more files, and a connection is one; use fewer connections, or raise the limit \
         (`ulimit -n`) and restart the node"
    )]
    Descriptors,
    /// The port takes TLS only.
    #[error("this node takes encrypted connections only; use https://")]
    PlainText,
    /// The listener is closing.
    #[error("the node is shutting down; ask another one, or try again")]
    Closing,
}

impl Limits {
    /// How much a client of HTTP/2 may send on one stream before the door has read it.
    pub fn stream_window(&self) -> usize {
        self.memory.unsent.max(UNCOUNTED_BYTES)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            header_timeout: HTTP_HEADER_TIMEOUT,
            body_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(75),
            ping_interval: Duration::from_secs(15),
            // A client that reads 1 KB/s may open its TCP window only once a minute.
            write_timeout: Duration::from_secs(120),
            slow_timeout: Duration::from_secs(5),
            memory_timeout: Duration::from_secs(10),
            drain_timeout: Duration::from_secs(10),
            body_bytes_max: HTTP_BODY_BYTES_MAX,
            connections_max: HTTP_CONNECTIONS_MAX,
            memory: Plan::default(),
        }
    }
}
