//! Serves all subscribers' connections from one thread, with one `read` for each readiness event.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use super::audit::{Deliveries, Sequence};
use super::protocol::{Decoder, Output};
use super::schedule::Schedule;
use crate::figure::Metric;
use crate::report::note;
use crate::run::Kind;

/// Subscriptions in progress at a time, which must fit the servers' accept queues.
const HANDSHAKES_MAX: usize = 64;
/// Time allowed for all subscriptions together. A JetStream cluster can need minutes for 10,000 consumers.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(300);
const READ_BYTES: usize = 256 << 10;
const EVENTS_MAX: usize = 1024;

/// The subscribers of a run, indexed by their poll tokens.
#[derive(Debug)]
pub(super) struct Subscribers {
    poll: Poll,
    events: Events,
    all: Vec<Subscriber>,
    /// The read buffer of all connections, which therefore stays in the CPU cache.
    buffer: Vec<u8>,
    output: Output,
    /// Number of subscriptions that the servers have confirmed.
    subscribed: usize,
    /// The end of the current schedule.
    end: u64,
    /// Number of connected subscribers that have not reached `end`.
    behind: usize,
    /// The cause of the first disconnection.
    failure: Option<anyhow::Error>,
}

#[derive(Debug)]
struct Subscriber {
    /// `None` after a disconnection.
    stream: Option<TcpStream>,
    decoder: Decoder,
    is_subscribed: bool,
    sequence: Sequence,
}

impl Subscribers {
    /// Connects `count` subscribers to the nodes in turn, and waits until all subscriptions are confirmed.
    pub(super) fn connect(kind: Kind, addresses: &[SocketAddr], count: u32) -> Result<Self> {
        let mut subscribers = Self {
            poll: Poll::new().context("create a poller")?,
            events: Events::with_capacity(EVENTS_MAX),
            all: Vec::new(),
            buffer: vec![0; READ_BYTES],
            output: Output::default(),
            subscribed: 0,
            end: 0,
            behind: 0,
            failure: None,
        };
        let deadline = Instant::now() + SUBSCRIBE_TIMEOUT;
        for address in addresses.iter().cycle().take(count as usize) {
            subscribers.wait_for_handshakes(HANDSHAKES_MAX - 1, deadline)?;
            subscribers.add(kind, *address)?;
        }
        subscribers.wait_for_handshakes(0, deadline)?;
        Ok(subscribers)
    }

    /// Receives until the schedule is over and all connected subscribers have its last message, or until `deadline`.
    pub(super) fn receive(&mut self, schedule: Schedule, deadline: Instant) -> Result<Deliveries> {
        let mut deliveries = Deliveries::new(schedule)?;
        self.end = schedule.end;
        self.behind = self.all.iter().filter(|it| it.is_behind(self.end)).count();
        loop {
            let until = match self.behind {
                0 => schedule.ends(),
                _ => deadline,
            };
            if Instant::now() >= until {
                return Ok(deliveries);
            }
            self.turn(until, Some(&mut deliveries))?;
        }
    }

    /// Serves the connections for `length` without recording latencies.
    pub(super) fn linger(&mut self, length: Duration) -> Result<()> {
        let until = Instant::now() + length;
        while Instant::now() < until {
            self.turn(until, None)?;
        }
        Ok(())
    }

    pub(super) const fn is_caught_up(&self) -> bool {
        self.behind == 0
    }

    /// Returns the number of deliveries still missing after each subscriber's last message, up to message `end`.
    pub(super) fn undelivered(&self, end: u64) -> u64 {
        self.sum(|it| end.saturating_sub(it.sequence.next))
    }

    /// Returns the faults of the whole run, and prints the cause of the first disconnection.
    pub(super) fn faults(&self) -> [(Metric, f64); 3] {
        if let Some(failure) = &self.failure {
            note(&format!("a subscriber was disconnected: {failure:#}"));
        }
        let disconnected = self.sum(|it| u64::from(it.stream.is_none()));
        [
            (Metric::Lost, self.sum(|it| it.sequence.lost)),
            (Metric::OutOfOrder, self.sum(|it| it.sequence.out_of_order)),
            (Metric::Disconnected, disconnected),
        ]
        .map(|(metric, count)| (metric, count as f64))
    }

    fn sum(&self, count: impl Fn(&Subscriber) -> u64) -> u64 {
        self.all.iter().map(count).sum()
    }

    fn add(&mut self, kind: Kind, address: SocketAddr) -> Result<()> {
        let index = self.all.len();
        let (decoder, request) = Decoder::subscribe(kind, index)?;
        let mut stream = std::net::TcpStream::connect_timeout(&address, SUBSCRIBE_TIMEOUT)
            .with_context(|| format!("connect subscriber {index}"))?;
        stream.set_nodelay(true)?;
        stream.write_all(&request).context("subscribe")?;
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        let registry = self.poll.registry();
        registry.register(&mut stream, Token(index), Interest::READABLE)?;
        self.all.push(Subscriber {
            stream: Some(stream),
            decoder,
            is_subscribed: false,
            sequence: Sequence::default(),
        });
        Ok(())
    }

    /// Waits until at most `pending_max` subscriptions are unconfirmed.
    fn wait_for_handshakes(&mut self, pending_max: usize, deadline: Instant) -> Result<()> {
        while self.all.len() - self.subscribed > pending_max {
            let subscribed = self.subscribed;
            ensure!(
                Instant::now() < deadline,
                "only {subscribed} subscriptions were confirmed in {SUBSCRIBE_TIMEOUT:?}"
            );
            self.turn(deadline, None)?;
            if let Some(failure) = self.failure.take() {
                return Err(failure.context(format!("subscribe after {subscribed} others")));
            }
        }
        Ok(())
    }

    /// Waits for readable connections, at most until `until`, and reads them.
    fn turn(&mut self, until: Instant, mut deliveries: Option<&mut Deliveries>) -> Result<()> {
        let timeout = until.saturating_duration_since(Instant::now());
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            polled => polled.context("poll the subscribers")?,
        }
        for event in &self.events {
            let subscriber = self.all.get_mut(event.token().0).context("unknown token")?;
            let was_behind = subscriber.is_behind(self.end);
            let read = subscriber.read(&mut self.buffer, event.is_read_closed(), &mut self.output);
            if let Err(error) = read {
                subscriber.stream = None;
                self.failure.get_or_insert(error);
            }
            if std::mem::take(&mut self.output.is_subscribed) && !subscriber.is_subscribed {
                subscriber.is_subscribed = true;
                self.subscribed += 1;
            }
            let now = Instant::now();
            for number in self.output.numbers.drain(..) {
                if subscriber.sequence.advance(number)
                    && let Some(deliveries) = &mut deliveries
                {
                    deliveries.note(number, now)?;
                }
            }
            self.behind -= usize::from(was_behind && !subscriber.is_behind(self.end));
        }
        Ok(())
    }
}

impl Subscriber {
    const fn is_behind(&self, end: u64) -> bool {
        self.stream.is_some() && self.sequence.next < end
    }

    /// Decodes all available bytes, and sends the replies that the protocol requires.
    fn read(&mut self, buffer: &mut [u8], is_closed: bool, output: &mut Output) -> Result<()> {
        let Some(stream) = &mut self.stream else {
            return Ok(());
        };
        output.reply.clear();
        loop {
            let length = match stream.read(buffer) {
                Ok(0) => bail!("the server closed the connection"),
                Ok(length) => length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error).context("read"),
            };
            self.decoder.decode(buffer.split_at(length).0, output)?;
            // With epoll, a short read has drained the socket. Only the end of the stream can follow without an event.
            if length < buffer.len() && !is_closed {
                break;
            }
        }
        // Replies are rare and small, so they always fit the send buffer.
        stream.write_all(&output.reply).context("reply")
    }
}
