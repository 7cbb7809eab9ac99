//! The loads that measure a cost instead of a rate: the replay of retained messages, and the disk writes for a trickle.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::packet::{self, Packet};
use super::{DELIVERY_TIMEOUT, name};
use crate::clock::WARM_UP;
use crate::figure::{self, Figures, Metric};
use crate::message::Messages;
use crate::meter::Meter;

const RETAINED: usize = 5000;
const BURST: usize = 500;
/// Coprime to [`RETAINED`], so that its multiples scatter neighbouring names over all bursts.
const STRIDE: usize = 1931;
const DEVICES: usize = 10;
const TRICKLE_INTERVAL: Duration = Duration::from_millis(100);
/// A shorter run would miss the writes that follow a timer.
const TRICKLE_LENGTH_MIN: Duration = Duration::from_secs(20);
const SECONDS_PER_DAY: f64 = 86_400.0;

/// A blocking client with a clean session.
struct Client {
    stream: TcpStream,
    input: Vec<u8>,
    /// The length of the packets in `input` that were returned.
    parsed: usize,
}

/// Returns the CPU time for each retained message that a new subscriber gets.
pub(super) fn replay(address: SocketAddr, size: u32, meter: &Meter) -> Result<Figures> {
    let mut publisher = Client::connect(address, "publisher")?;
    let mut messages = Messages::new(size, 0, 1);
    for first in (0..RETAINED).step_by(BURST) {
        let mut output = Vec::new();
        for (id, number) in (1..).zip(first..first + BURST) {
            packet::retain(
                &mut output,
                &name(number * STRIDE % RETAINED),
                id,
                &messages.make(),
            );
        }
        publisher.stream.write_all(&output)?;
        for _ in 0..BURST {
            let packet = publisher.next()?;
            ensure!(
                matches!(packet, Packet::PubAck { .. }),
                "unexpected {packet:?}"
            );
        }
    }
    let mut subscriber = Client::connect(address, "subscriber")?;
    // Keeps the server's deferred work for the set-up out of the measurement.
    sleep(WARM_UP);
    let before = meter.cpu_time()?;
    subscriber.subscribe()?;
    subscriber.receive_all(RETAINED)?;
    Ok(figure::cost(RETAINED as u64, meter.cpu_time()?.since(before)).into())
}

/// Returns the disk writes while each device publishes one message a second with QoS 0.
pub(super) fn trickle(
    address: SocketAddr,
    size: u32,
    meter: &Meter,
    length: Duration,
) -> Result<Figures> {
    let mut subscriber = Client::connect(address, "subscriber")?;
    subscriber.subscribe()?;
    let devices = (0..DEVICES).map(|it| Client::connect(address, &format!("device{it}")));
    let devices = devices.collect::<Result<Vec<_>>>()?;
    let mut messages = Messages::new(size, 0, 1);
    sleep(WARM_UP);
    let count = length
        .max(TRICKLE_LENGTH_MIN)
        .div_duration_f64(TRICKLE_INTERVAL) as u32;
    let before = meter.disk_write_bytes()?;
    let began = Instant::now();
    for (sent, (index, device)) in (1..=count).zip(devices.iter().enumerate().cycle()) {
        let mut output = Vec::new();
        packet::publish_once(&mut output, &name(index), &messages.make());
        (&device.stream).write_all(&output)?;
        sleep((TRICKLE_INTERVAL * sent).saturating_sub(began.elapsed()));
    }
    subscriber.receive_all(count as usize)?;
    let gigabytes = (meter.disk_write_bytes()? - before) as f64 / 1e9;
    let days = (TRICKLE_INTERVAL * count).as_secs_f64() / SECONDS_PER_DAY;
    Ok(vec![(Metric::DiskWrites, gigabytes / days)])
}

impl Client {
    fn connect(address: SocketAddr, id: &str) -> Result<Self> {
        let mut stream = TcpStream::connect(address).context("connect")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(DELIVERY_TIMEOUT))?;
        stream.write_all(&packet::connect(id, true))?;
        let mut client = Self {
            stream,
            input: Vec::new(),
            parsed: 0,
        };
        ensure!(
            matches!(client.next()?, Packet::ConnAck { .. }),
            "no CONNACK"
        );
        Ok(client)
    }

    /// Subscribes to all names with QoS 0.
    fn subscribe(&mut self) -> Result<()> {
        let mut output = Vec::new();
        packet::subscribe(&mut output, "load/+", 0);
        self.stream.write_all(&output)?;
        let (first, _) = self.next_frame()?;
        ensure!(first == packet::SUBACK, "no SUBACK");
        Ok(())
    }

    /// Receives the messages with the numbers below `count`, each once and in any order.
    fn receive_all(&mut self, count: usize) -> Result<()> {
        let mut is_received = vec![false; count];
        for _ in 0..count {
            let (first, frame) = self.next_frame()?;
            let number = packet::number_with_qos_0(frame)
                .with_context(|| format!("unexpected packet {first:#04x}"))?;
            let is_received = is_received.get_mut(number as usize).filter(|it| !**it);
            *is_received.with_context(|| format!("message {number} is unexpected"))? = true;
        }
        Ok(())
    }

    fn next(&mut self) -> Result<Packet> {
        let parsed = packet::parse(self.next_frame()?.1)?;
        Ok(parsed.context("an incomplete packet")?.0)
    }

    /// Returns the first byte of the next packet, and all its bytes.
    fn next_frame(&mut self) -> Result<(u8, &[u8])> {
        loop {
            if let Some((first, _, length)) = packet::frame(self.input.split_at(self.parsed).1) {
                self.parsed += length;
                let frame = self.input.get(self.parsed - length..self.parsed);
                return Ok((first, frame.unwrap_or_default()));
            }
            self.input.drain(..std::mem::take(&mut self.parsed));
            let mut buffer = [0; 64 << 10];
            let length = self.stream.read(&mut buffer).context("read")?;
            ensure!(length > 0, "the server closed the connection");
            self.input.extend_from_slice(buffer.split_at(length).0);
        }
    }
}
