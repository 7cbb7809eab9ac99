//! Serves all publishers and subscribers from one thread, with one `read` and one `write` for each readiness event.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hdrhistogram::Histogram;
use mio::event::Event;
use mio::{Events, Poll, Token};

use super::Topology;
use super::audit::Audit;
use super::connection::Connection;
use super::packet::{self, Packet};
use super::publisher::Publisher;
use crate::figure::{Figures, Metric};

/// Handshakes in progress at a time, which must fit Mosquitto's accept queue of 100.
const HANDSHAKES_MAX: usize = 64;
const READ_BYTES: usize = 256 << 10;
const EVENTS_MAX: usize = 1024;

/// The clients of a run. A method with a deadline and a `bool` result returns false after a timeout.
#[derive(Debug)]
pub(super) struct Clients {
    address: SocketAddr,
    topology: Topology,
    phase: Phase,
    poll: Poll,
    /// The connections by poll token: first those of the subscribers, then those of the publishers.
    connections: Vec<Option<Connection>>,
    /// Number of connections that are being opened or closed.
    handshakes: usize,
    publishers: Vec<Publisher>,
    sent: u64,
    acknowledged: u64,
    audit: Audit,
    /// The times that messages spent in their windows, in microseconds.
    pub times: Histogram<u64>,
    /// The read buffer of all connections, which therefore stays in the CPU cache.
    buffer: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Subscribing,
    Disconnecting,
    /// Publishes this many messages while the subscribers are offline.
    Filling(u64),
    Resuming,
    Publishing,
    Draining,
}

impl Clients {
    pub(super) fn new(address: SocketAddr, topology: Topology, size: u32) -> Result<Self> {
        let publishers = (0..topology.publishers).map(|it| Publisher::new(topology, it, size));
        let count = topology.subscribers + topology.publishers;
        Ok(Self {
            address,
            topology,
            phase: Phase::Subscribing,
            poll: Poll::new().context("create a poller")?,
            connections: (0..count).map(|_| None).collect(),
            handshakes: 0,
            publishers: publishers.collect(),
            sent: 0,
            acknowledged: 0,
            audit: Audit::new(topology),
            times: Histogram::new(3).context("create a histogram")?,
            buffer: vec![0; READ_BYTES],
        })
    }

    /// Connects all clients, and waits until all subscriptions are confirmed.
    pub(super) fn connect(&mut self, deadline: Instant) -> Result<bool> {
        self.shake_hands(0..self.connections.len(), deadline, Self::open)
    }

    /// Sends DISCONNECT for all subscribers, and waits until the server has closed their connections.
    pub(super) fn disconnect_subscribers(&mut self, deadline: Instant) -> Result<bool> {
        self.phase = Phase::Disconnecting;
        self.shake_hands(0..self.topology.subscribers, deadline, |clients, token| {
            let connection = connection(&mut clients.connections, token)?;
            connection.output.extend(packet::DISCONNECT);
            connection.flush()
        })
    }

    /// Publishes a backlog of `messages`, and waits for their acknowledgements.
    pub(super) fn fill(&mut self, messages: u64, deadline: Instant) -> Result<bool> {
        self.phase = Phase::Filling(messages);
        self.advance_publishers()?;
        self.serve_until(deadline, |clients| clients.acknowledged == messages)
    }

    /// Reconnects the subscribers, which do not subscribe again.
    pub(super) fn resume_subscribers(&mut self, deadline: Instant) -> Result<bool> {
        self.phase = Phase::Resuming;
        self.shake_hands(0..self.topology.subscribers, deadline, Self::open)
    }

    /// Fills the publishers' windows, and keeps them full until [`Self::drain`].
    pub(super) fn start_publishing(&mut self) -> Result<()> {
        self.phase = Phase::Publishing;
        self.advance_publishers()
    }

    pub(super) fn serve(&mut self, length: Duration) -> Result<()> {
        let deadline = Instant::now() + length;
        self.serve_until(deadline, |_| false).map(drop)
    }

    /// Stops publishing, and waits until all messages are acknowledged and delivered, or until `deadline`.
    pub(super) fn drain(&mut self, deadline: Instant) -> Result<()> {
        self.phase = Phase::Draining;
        self.serve_until(deadline, Self::is_drained).map(drop)
    }

    pub(super) const fn is_drained(&self) -> bool {
        self.acknowledged == self.sent && self.audit.undelivered(self.sent) == 0
    }

    pub(super) const fn delivered(&self) -> u64 {
        self.audit.delivered
    }

    /// Returns the faults that have occurred.
    pub(super) fn faults(&self) -> Figures {
        let faults = [
            (Metric::Unacknowledged, self.sent - self.acknowledged),
            (Metric::Undelivered, self.audit.undelivered(self.sent)),
            (Metric::Duplicates, self.audit.duplicates),
        ];
        let faults = faults.into_iter().filter(|(_, count)| *count > 0);
        faults.map(|(it, count)| (it, count as f64)).collect()
    }

    /// Describes how far the set-up has come.
    pub(super) fn progress(&self) -> String {
        let open = self.connections.iter().flatten().count();
        format!("{open} open connections and {} acks", self.acknowledged)
    }

    /// Calls `start` for each token, with a limited number of handshakes in progress, and waits for all of them.
    fn shake_hands(
        &mut self,
        tokens: Range<usize>,
        deadline: Instant,
        start: fn(&mut Self, usize) -> Result<()>,
    ) -> Result<bool> {
        for token in tokens {
            if !self.serve_until(deadline, |clients| clients.handshakes < HANDSHAKES_MAX)? {
                return Ok(false);
            }
            start(self, token).with_context(|| self.client_id(token))?;
            self.handshakes += 1;
        }
        self.serve_until(deadline, |clients| clients.handshakes == 0)
    }

    fn open(&mut self, token: usize) -> Result<()> {
        let is_clean = self.publisher_at(token).is_some();
        let connect = packet::connect(&self.client_id(token), is_clean);
        let opened = Connection::open(self.address, connect, self.poll.registry(), Token(token))?;
        *self.connections.get_mut(token).context("unknown token")? = Some(opened);
        Ok(())
    }

    fn serve_until(&mut self, deadline: Instant, is_done: impl Fn(&Self) -> bool) -> Result<bool> {
        let mut events = Events::with_capacity(EVENTS_MAX);
        let mut packets = Vec::new();
        while !is_done(self) {
            let Some(timeout) = deadline.checked_duration_since(Instant::now()) else {
                return Ok(false);
            };
            match self.poll.poll(&mut events, Some(timeout)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled.context("poll the clients")?,
            }
            for event in &events {
                let handled = self.on_event(event, &mut packets);
                handled.with_context(|| self.client_id(event.token().0))?;
            }
        }
        Ok(true)
    }

    fn on_event(&mut self, event: &Event, packets: &mut Vec<Packet>) -> Result<()> {
        let token = event.token().0;
        let is_closed = event.is_read_closed();
        let socket = connection(&mut self.connections, token)?;
        if event.is_readable() && !socket.read(&mut self.buffer, is_closed, packets)? {
            return self.on_close(token);
        }
        let now = Instant::now();
        for &packet in packets.iter() {
            self.on_packet(token, packet)?;
        }
        connection(&mut self.connections, token)?.flush()?;
        // Advancing afterwards sends the replacements for several packets with one write.
        for packet in packets.drain(..) {
            let publisher = match packet {
                Packet::Publish { number, .. } => Some(self.publisher_of(number)),
                _ => self.publisher_at(token),
            };
            publisher.map_or(Ok(()), |index| self.advance(index, now))?;
        }
        Ok(())
    }

    fn on_close(&mut self, token: usize) -> Result<()> {
        let is_expected = self.phase == Phase::Disconnecting && self.publisher_at(token).is_none();
        ensure!(is_expected, "the server closed the connection");
        *self.connections.get_mut(token).context("unknown token")? = None;
        self.end_handshake()
    }

    fn on_packet(&mut self, token: usize, packet: Packet) -> Result<()> {
        let publisher = self.publisher_at(token);
        let output = &mut connection(&mut self.connections, token)?.output;
        match packet {
            Packet::ConnAck { .. } if publisher.is_some() => self.end_handshake()?,
            Packet::ConnAck { .. } if self.phase == Phase::Subscribing => {
                packet::subscribe(output, &self.topology.filter(token), 1);
            }
            Packet::ConnAck { has_session } => {
                ensure!(has_session, "the server has lost the session");
                self.end_handshake()?;
            }
            Packet::SubAck => self.end_handshake()?,
            Packet::PubAck { id } => {
                let publisher = publisher.and_then(|index| self.publishers.get_mut(index));
                publisher.context("unexpected PUBACK")?.on_ack(id)?;
                self.acknowledged += 1;
            }
            Packet::Publish { id, number } => {
                packet::acknowledge(output, id);
                if self.audit.record(token, number)? {
                    let index = self.publisher_of(number);
                    let publisher = self.publishers.get_mut(index);
                    publisher.context("no publisher")?.on_delivery(number)?;
                }
            }
        }
        Ok(())
    }

    fn end_handshake(&mut self) -> Result<()> {
        let left = self.handshakes.checked_sub(1);
        self.handshakes = left.context("no handshake is in progress")?;
        Ok(())
    }

    fn advance_publishers(&mut self) -> Result<()> {
        (0..self.publishers.len()).try_for_each(|index| self.advance(index, Instant::now()))
    }

    /// Removes the completed messages from a publisher's window, and refills it if the phase allows.
    fn advance(&mut self, index: usize, now: Instant) -> Result<()> {
        let publisher = self.publishers.get_mut(index).context("no publisher")?;
        while let Some(sent) = publisher.pop_completed() {
            self.times
                .record(u64::try_from((now - sent).as_micros())?)?;
        }
        let (limit, deliveries) = match self.phase {
            Phase::Filling(messages) => (messages, 0),
            Phase::Publishing => (u64::MAX, self.topology.copies()),
            _ => return Ok(()),
        };
        let socket = connection(&mut self.connections, self.topology.subscribers + index)?;
        while publisher.has_room() && self.sent < limit {
            publisher.publish(now, deliveries, &mut socket.output);
            self.sent += 1;
        }
        socket.flush()
    }

    /// Returns the index of the publisher with this token, or `None` for a subscriber.
    const fn publisher_at(&self, token: usize) -> Option<usize> {
        token.checked_sub(self.topology.subscribers)
    }

    /// Returns the index of the publisher that sent message `number`.
    const fn publisher_of(&self, number: u64) -> usize {
        number as usize % self.topology.publishers
    }

    fn client_id(&self, token: usize) -> String {
        match self.publisher_at(token) {
            Some(index) => format!("publisher{index}"),
            None => format!("subscriber{token}"),
        }
    }
}

fn connection(connections: &mut [Option<Connection>], token: usize) -> Result<&mut Connection> {
    let connection = connections.get_mut(token).and_then(Option::as_mut);
    connection.context("not connected")
}
