//! A client's non-blocking socket.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

use super::packet::{self, Packet};
use crate::reassembly::Reassembly;

#[derive(Debug)]
pub(super) struct Connection {
    stream: TcpStream,
    input: Reassembly,
    /// Bytes that wait for [`Self::flush`].
    pub output: Vec<u8>,
}

impl Connection {
    /// Starts to connect. The socket becomes writable once it can take the CONNECT in `output`.
    pub(super) fn open(
        address: SocketAddr,
        output: Vec<u8>,
        registry: &Registry,
        token: Token,
    ) -> Result<Self> {
        let mut stream = TcpStream::connect(address).context("connect")?;
        stream.set_nodelay(true)?;
        registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self {
            stream,
            input: Reassembly::default(),
            output,
        })
    }

    /// Appends all available packets to `packets`. Returns false at the end of the stream.
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        is_closed: bool,
        packets: &mut Vec<Packet>,
    ) -> Result<bool> {
        loop {
            let length = match self.stream.read(buffer) {
                Ok(0) => return Ok(false),
                Ok(length) => length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(true),
                Err(error) => return Err(error).context("read"),
            };
            self.input.feed(buffer.split_at(length).0, |input| {
                let (packet, length) = packet::parse(input)?.unzip();
                packets.extend(packet);
                Ok(length)
            })?;
            // With epoll, a short read has drained the socket. Only the end of the stream can follow without an event.
            if length < buffer.len() && !is_closed {
                return Ok(true);
            }
        }
    }

    /// Writes as much of the output as the socket accepts.
    pub(super) fn flush(&mut self) -> Result<()> {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(length) => drop(self.output.drain(..length)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error).context("write"),
            }
        }
        Ok(())
    }
}
