//! Reads and writes the frames of a WebSocket connection, in bounded memory.

use std::io;

use bytes::BytesMut;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use listener_http::websocket::frame::{self, FrameError, FrameKind};
use memory::{PoolFull, UploadReservation};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::decoder::{Decoder, Message};
use crate::door::Door;

/// The sizes of a read from the socket: the smaller one between messages, and the larger one within a partly received
/// message.
const READ_BYTES: usize = 8 * 1024;
const LARGE_READ_BYTES: usize = 64 * 1024;
/// Size at which buffered output is written without waiting for a flush.
const WRITE_BYTES: usize = 32 * 1024;

#[derive(Debug)]
pub(super) enum ReadError {
    Gone,
    FrameError(FrameError),
}

pub(super) struct Socket {
    connection: TokioIo<Upgraded>,
    decoder: Decoder,
    input: BytesMut,
    output: BytesMut,
    /// The reservation for the partly received message.
    memory: UploadReservation,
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

    /// Returns the next message. Cancel safe.
    pub(super) async fn receive(&mut self) -> Result<Message, ReadError> {
        loop {
            if let Some(message) = self
                .decoder
                .next(&mut self.input)
                .map_err(ReadError::FrameError)?
            {
                drop(self.memory.serve(usize::MAX));
                return Ok(message);
            }

            let held = self.decoder.held();
            if held > self.memory.bytes() {
                let more = held - self.memory.bytes();
                let timeout = self.door.limits().memory_timeout;
                if let Err(PoolFull) = self.memory.grow(more, timeout).await {
                    self.discard_message();
                }
            }

            self.input.reserve(match held {
                0 => READ_BYTES,
                _ => LARGE_READ_BYTES,
            });
            tokio::select! {
                read = self.connection.read_buf(&mut self.input) => match read {
                    Ok(0) | Err(_) => return Err(ReadError::Gone),
                    Ok(bytes) => self.received += bytes as u64,
                },
                () = self.memory.is_wanted() => self.discard_message(),
            }
        }
    }

    /// Discards the partly received message, to free its memory for other clients.
    fn discard_message(&mut self) {
        self.decoder.drop_message();
        self.memory = self.door.budget().upload();
    }

    pub(super) async fn feed(
        &mut self,
        kind: FrameKind,
        is_final: bool,
        payload: &[u8],
    ) -> io::Result<()> {
        frame::write(&mut self.output, kind, is_final, payload);
        match self.output.len() {
            ..WRITE_BYTES => Ok(()),
            _ => self.write().await,
        }
    }

    /// Buffers complete frames until the next flush.
    pub(super) fn feed_frames(&mut self, frames: &[u8]) {
        self.output.extend_from_slice(frames);
    }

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
