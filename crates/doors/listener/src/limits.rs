//! The limits for clients, and the errors of requests that exceed them.

use std::time::Duration;

use memory::{MQTT_CONNECTIONS_MAX, MemoryPlan};
use model::limits::{HTTP_BODY_BYTES_MAX, HTTP_CONNECTIONS_MAX, HTTP_HEADER_TIMEOUT};
use thiserror::Error;

use crate::UNCOUNTED_BYTES;

/// Timeouts, memory and connection limits for clients. The defaults are those of a node.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Timeout for a proxy's header together with the TLS handshake, and for receiving a request head.
    pub header_timeout: Duration,
    /// Maximum time between two chunks of a request body.
    pub body_timeout: Duration,
    /// Maximum time between two requests on a connection.
    pub idle_timeout: Duration,
    pub ping_interval: Duration,
    /// Maximum time that a write may block because the client is not reading.
    pub write_timeout: Duration,
    /// The time after which a slow transfer may be failed if memory is short. It applies to uploads, and to responses
    /// that cannot be reread from the log.
    pub slow_timeout: Duration,
    /// Maximum time that a request waits for memory.
    pub memory_timeout: Duration,
    /// Grace period for open connections at shutdown.
    pub drain_timeout: Duration,
    /// Maximum size of a request body, and of one message within a stream.
    pub body_bytes_max: usize,
    /// The maximum number of connections other than MQTT connections. At least 1.
    pub connections_max: usize,
    /// The maximum number of MQTT connections. A connection with TLS counts as three.
    pub mqtt_connections_max: usize,
    /// The limit for all connections together, each of which needs a file descriptor.
    pub sockets_max: usize,
    pub memory: MemoryPlan,
}

/// A request or connection that the listener's limits reject. Doors map it to their own status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum LimitError {
    /// No request memory became free in time. Holds the pool size.
    #[error(
        "the node's memory for requests ({0} bytes) is in use by other requests; try again, or give the node more memory"
    )]
    RequestMemory(usize),
    #[error(
        "the node has no memory for this response, because many clients have not read theirs yet; try again, or give the node more memory"
    )]
    AnswerMemory,
    /// A slow upload lost its memory to other clients.
    #[error(
        "the request came slowly, and other requests need its memory; try again, or send it in smaller parts"
    )]
    TooSlow,
    #[error("the rest of the body did not arrive in time (the limit is fixed); send it again")]
    BodyTimeout,
    #[error("the body ended too early, or its chunks are invalid")]
    BodyBroken,
    #[error("the body is larger than {0} bytes (the limit is fixed); send it in smaller parts")]
    BodyTooLarge(usize),
    #[error(
        "the body is larger than {0} bytes after decompression (the limit is fixed); send it in smaller parts"
    )]
    ExpandsTooMuch(usize),
    #[error("the body is not valid gzip, although 'content-encoding' says so")]
    InvalidGzip,
    /// The decompression thread panicked.
    #[error("the body could not be decompressed")]
    DecompressionFailed,
    #[error(
        "the node takes at most {0} client connections, and has as many; use fewer, or another node. Below {most}, \
         raise `ulimit -n` or give the node more memory", most = model::limits::HTTP_CONNECTIONS_MAX
    )]
    Connections(usize),
    #[error(
        "{0} clients read from the node or wait for records, and it keeps its other connections for short requests; \
         use another node, or try again later. Their number depends on the node's memory and on `ulimit -n`"
    )]
    Readers(usize),
    #[error(transparent)]
    Quota(quota::Shortage),
    #[error(
        "this connection has {max} streaming calls, and keeps its other streams for short ones (the limit is fixed); end \
         some, or open another channel",
        max = model::limits::HTTP2_STREAMING_CALLS_MAX
    )]
    StreamingCalls,
    #[error(
        "the node may not open more files, and a connection is one; use fewer connections, or raise the limit \
         (`ulimit -n`) and restart the node"
    )]
    Descriptors,
    #[error("this node takes encrypted connections only; use https://")]
    PlainText,
    #[error("the node is shutting down; use another node, or try again")]
    Closing,
    #[error("the node has not joined its cluster yet; use another node, or try again")]
    Starting,
}

impl Limits {
    /// Returns the HTTP/2 flow-control window of one stream.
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
            // The timeout is this long because a client that reads 1 KB/s may open its TCP window only once a minute.
            write_timeout: Duration::from_secs(120),
            slow_timeout: Duration::from_secs(5),
            memory_timeout: Duration::from_secs(10),
            drain_timeout: Duration::from_secs(10),
            body_bytes_max: HTTP_BODY_BYTES_MAX,
            connections_max: HTTP_CONNECTIONS_MAX,
            mqtt_connections_max: MQTT_CONNECTIONS_MAX,
            sockets_max: HTTP_CONNECTIONS_MAX + MQTT_CONNECTIONS_MAX,
            memory: MemoryPlan::default(),
        }
    }
}
