//! A connection to one node, with one channel.

use std::fmt;
use std::net::SocketAddr;

use amqprs::channel::Channel;
use amqprs::connection::{Connection, OpenConnectionArguments};
use anyhow::{Context as _, Result};

/// The name and password of the default user, who may connect only over loopback.
const GUEST: &str = "guest";

/// A connection that is closed on drop. The library sets `TCP_NODELAY`.
pub(super) struct Session {
    pub channel: Channel,
    connection: Connection,
}

impl Session {
    pub(super) async fn open(address: SocketAddr) -> Result<Self> {
        let host = address.ip().to_string();
        let arguments = OpenConnectionArguments::new(&host, address.port(), GUEST, GUEST);
        let connection = Connection::open(&arguments).await.context("connect")?;
        let channel = connection.open_channel(None).await;
        Ok(Self {
            channel: channel.context("open a channel")?,
            connection,
        })
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.connection.connection_name())
    }
}
