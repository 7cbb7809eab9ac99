//! The connection of a WebSocket: frames in, frames out, all in bounded memory.

use std::io;

use bytes::BytesMut;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use memory::{Full, Upload};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::decoder::{Decoder, Message};
use super::frame::{self, Fault, Kind};
use crate::door::Door;

/// Bytes that are read at once, and the same once a large message has begun.
const READ_BYTES: usize = 8 * 1024;
const LARGE_READ_BYTES: usize = 64 * 1024;
/// What is to be sent gathers up to this size.
const WRITE_BYTES: usize = 32 * 1024;

/// Why reading has ended.
#[derive(Debug)]
pub(super) enum End {
    /// The client is gone.
    Gone,
    /// It sent what it may not send.
    Fault(Fault),
}

pub(super) struct Socket {
    connection: TokioIo<Upgraded>,
    decoder: Decoder,
    input: BytesMut,
    output: BytesMut,
    /// For a message that is not whole.
    memory: Upload,
    door: Door,
    received: u64,
    sent: u64,
}

impl Socket {
    pub(super) fn new(connection: Upgraded, door: &Door) -> Self {
        Self {
            connection: TokioIo::new(connection),
            decoder: Decoder::new(door.limits().body_bytes_max),
            input: BytesMut::new(),
            output: BytesMut::new(),
            memory: door.budget().upload(),
            door: door.clone(),
            received: 0,
            sent: 0,
        }
    }

    /// Returns the numbers of bytes received and sent so far.
    pub(super) const fn positions(&self) -> (u64, u64) {
        (self.received, self.sent)
    }

    /// The next message. May be dropped while it waits: nothing is lost.
    pub(super) async fn receive(&mut self) -> Result<Message, End> {
        loop {
            if let Some(message) = self.decoder.next(&mut self.input).map_err(End::Fault)? {
                drop(self.memory.serve(usize::MAX));
                return Ok(message);
            }
            let held = self.decoder.held();
            if held > self.memory.bytes() {
                let more = held - self.memory.bytes();
                let patience = self.door.limits().memory_timeout;
                if let Err(Full) = self.memory.grow(more, patience).await {
                    self.give_way();
                }
            }
            self.input.reserve(match held {
                0 => READ_BYTES,
                _ => LARGE_READ_BYTES,
            });
            tokio::select! {
                read = self.connection.read_buf(&mut self.input) => match read {
                    Ok(0) | Err(_) => return Err(End::Gone),
                    Ok(bytes) => self.received += bytes as u64,
                },
                () = self.memory.is_wanted() => self.give_way(),
            }
        }
    }

    /// Passes over the message that is coming, so that its memory is free.
    fn give_way(&mut self) {
        self.decoder.drop_message();
        self.memory = self.door.budget().upload();
    }

    /// Adds a frame to what is to be sent, and sends that if it is much.
    pub(super) async fn feed(
        &mut self,
        kind: Kind,
        is_final: bool,
        payload: &[u8],
    ) -> io::Result<()> {
        frame::write(&mut self.output, kind, is_final, payload);
        match self.output.len() {
            ..WRITE_BYTES => Ok(()),
            _ => self.write().await,
        }
    }

    /// Sends everything.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.write().await?;
        self.connection.flush().await
    }

    async fn write(&mut self) -> io::Result<()> {
        self.sent += self.output.len() as u64;
        self.connection.write_all_buf(&mut self.output).await?;
        if self.output.capacity() > WRITE_BYTES {
            self.output = BytesMut::new();
        }
        Ok(())
    }
}
