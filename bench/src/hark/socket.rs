//! A publish-only WebSocket.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::json;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

/// A socket with one message in flight at a time.
#[derive(Debug)]
pub(super) struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    pub(super) async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await.context("connect")?;
        stream.set_nodelay(true).context("set up the connection")?;
        let url = format!("ws://{address}/topics/load/ws?from=none");
        let (socket, _) = client_async(url, stream).await.context("open a socket")?;
        Ok(Self(socket))
    }

    /// Publishes a message and waits for its receipt.
    pub(super) async fn publish(&mut self, partition: u32, message: &[u8]) -> Result<()> {
        let message = std::str::from_utf8(message)?;
        let line = json!({ "partition": partition, "message": message });
        self.0.send(Message::text(line.to_string())).await?;
        loop {
            let frame = self.0.next().await.context("the socket has ended")??;
            if let Message::Text(text) = frame {
                ensure!(text.contains("\"receipt\""), "not a receipt: {text}");
                return Ok(());
            }
        }
    }
}
