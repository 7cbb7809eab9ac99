//! One connection after its CONNACK: a single task moves packets between the socket and the session.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use broker::{MqttConnection, MqttTraffic};
use bytes::BytesMut;
use door::Door;
use listener::{Connection, LimitError};
use mqtt::coordinator::Disconnection;
use mqtt::limits::RECEIVE_MAX;
use mqtt::presence::Reason;
use mqtt::session::{InboundPacket, OutboundPacket};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use crate::decode::{Decoder, Packet};
use crate::encode::ClientLimits;
use crate::fault::{BUSY, KEEP_ALIVE_TIMEOUT, ProtocolFault, SHUTTING_DOWN, TAKEN_OVER};
use crate::handshake;
use crate::input::{Input, ReadError};
use crate::output::Output;
use crate::throttling::ReadThrottle;

/// The number of buffers that a connection writes before it lets other tasks run.
const WRITES_PER_TURN: usize = 16;
/// The maximum number of reads that a closing connection makes to find a DISCONNECT that has already arrived.
const LAST_READS_MAX: usize = 8;
/// The time that a client has to read the last packets.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest time that a connection stays open after DISCONNECT while its session is being stored.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// The broker session and the connection settings that result from an accepted CONNECT.
#[derive(Debug)]
pub(crate) struct EstablishedSession {
    pub(crate) session: MqttConnection,
    pub(crate) input: Input,
    pub(crate) decoder: Decoder,
    pub(crate) limits: ClientLimits,
    pub(crate) keep_alive: Duration,
    pub(crate) connack: BytesMut,
}

/// The half of a connection that receives packets from the client.
struct ReceiveHalf<'a> {
    door: &'a Door,
    stream: ReadHalf<&'a mut dyn Transport>,
    input: Input,
    decoder: Decoder,
}

/// The half of a connection that drives the session, and sends packets to the client.
struct SendHalf<'a> {
    session: MqttConnection,
    stream: WriteHalf<&'a mut dyn Transport>,
    output: Output,
    limits: ClientLimits,
    unanswered_pings: usize,
    throttling: ReadThrottle<'a>,
    /// False once a write has failed, or once a packet had to be refused in a protocol version that cannot express the
    /// refusal.
    may_send: bool,
}

#[derive(Debug)]
enum CloseReason {
    Disconnect(Disconnection),
    Lost,
    Fault(ProtocolFault),
}

pub(crate) async fn serve<'a>(
    door: &'a Door,
    stream: &'a mut dyn Transport,
    connection: &'a Connection,
    forwarded_for: &[Vec<u8>],
) {
    connection.activity.set_protocol("mqtt");

    // Boxed, so that an idle connection does not keep the memory that the handshake and the close need.
    let (mut receiving, mut sending, keep_alive) = {
        let Some(established) = Box::pin(handshake::accept(
            door,
            &mut *stream,
            connection,
            forwarded_for,
        ))
        .await
        else {
            return;
        };

        let (reader, writer) = tokio::io::split(stream);
        let mut output = Output::default();
        output.buffer = established.connack;
        let receiving = ReceiveHalf {
            door,
            stream: reader,
            input: established.input,
            decoder: established.decoder,
        };
        let sending = SendHalf {
            session: established.session,
            stream: writer,
            output,
            limits: established.limits,
            unanswered_pings: 0,
            throttling: ReadThrottle::new(&connection.activity),
            may_send: true,
        };
        (receiving, sending, established.keep_alive)
    };

    let mut end = run(&mut receiving, &mut sending, keep_alive).await;
    if matches!(
        end,
        CloseReason::Lost
            | CloseReason::Fault(ProtocolFault {
                code: TAKEN_OVER | SHUTTING_DOWN,
                ..
            })
    ) {
        end = Box::pin(receiving.last_packets(&mut sending))
            .await
            .unwrap_or(end);
    }

    let (reason, why) = match &end {
        CloseReason::Disconnect(_) => (Reason::Normal, None),
        CloseReason::Lost => (Reason::ConnectionLost, None),
        CloseReason::Fault(fault) => (fault.reason(), Some(fault.text.as_str())),
    };
    sending.session.report_end(reason, why);
    Box::pin(sending.close(end)).await;
}

async fn run(
    receiving: &mut ReceiveHalf<'_>,
    sending: &mut SendHalf<'_>,
    keep_alive: Duration,
) -> CloseReason {
    let door = receiving.door;
    let mut heard = Instant::now();
    let mut memory_checked = Instant::now();
    let mut closing = pin!(door.listener().closing());
    let mut alarm = pin!(sleep_until(heard));

    loop {
        let may_read = match receiving.pass_packets(sending) {
            Ok(may_read) => may_read,
            Err(end) => return end,
        };

        let blocked_since = sending.output.blocked_since();
        let stalled = blocked_since.map(|it| it.max(memory_checked) + door.limits().slow_timeout);
        // The keep-alive timer does not run while the node is not reading, because the client cannot be heard then.
        let silent = (may_read && !keep_alive.is_zero()).then(|| heard + keep_alive * 3 / 2);
        let timer = silent.into_iter().chain(stalled).min();
        if let Some(sooner) = timer.filter(|it| *it < alarm.deadline()) {
            alarm.as_mut().reset(sooner);
        }

        let queued = sending.backlog();
        let pump = poll_fn(|cx| match sending.pump(cx) {
            Err(end) => Poll::Ready(Some(end)),
            Ok(()) if sending.output.blocked_since() != blocked_since => Poll::Ready(None),
            // The session has handled or sent some packets. Return to the main loop, so that `Input` can release their
            // memory or resume reading.
            Ok(()) if sending.backlog() != queued && (!may_read || sending.backlog().0 == 0) => {
                Poll::Ready(None)
            }
            Ok(()) => Poll::Pending,
        });

        tokio::select! {
            biased;
            end = pump => if let Some(end) = end { return end },
            () = &mut closing => return CloseReason::Fault(ProtocolFault::new(SHUTTING_DOWN, LimitError::Closing)),
            read = receiving.input.fill(&mut receiving.stream), if may_read => match read {
                Ok(()) => {
                    heard = Instant::now();
                    sending.unanswered_pings += usize::from(sending.throttling.needs_pong(heard, keep_alive));
                }
                Err(ReadError::Gone) => return CloseReason::Lost,
                Err(ReadError::Fault(fault)) => return CloseReason::Fault(fault),
            },
            // Reset the timer only when it fires or must fire sooner, not for each packet.
            () = &mut alarm, if timer.is_some() => match timer.filter(|it| *it > alarm.deadline()) {
                Some(later) => alarm.as_mut().reset(later),
                None if timer == silent => {
                    let why = "the client has sent nothing within its keep-alive time";
                    return CloseReason::Fault(ProtocolFault::new(KEEP_ALIVE_TIMEOUT, why));
                }
                None if sending.holds_scarce_memory() => {
                    return CloseReason::Fault(ProtocolFault::new(BUSY, door.budget().cut_off()));
                }
                None => memory_checked = Instant::now(),
            },
        }

        if !may_read {
            heard = Instant::now();
        }
    }
}

impl ReceiveHalf<'_> {
    /// Passes the buffered packets to the session. Returns true if the session has room for more.
    fn pass_packets(&mut self, sending: &mut SendHalf<'_>) -> Result<bool, CloseReason> {
        let mut traffic = MqttTraffic::default();
        let passed = self.pass_counted(sending, &mut traffic);
        sending.session.count_received(traffic);
        passed
    }

    fn pass_counted(
        &mut self,
        sending: &mut SendHalf<'_>,
        traffic: &mut MqttTraffic,
    ) -> Result<bool, CloseReason> {
        loop {
            let (queued, unsent) = sending.backlog();
            if !self.input.has_room(queued) || unsent > 2 * usize::from(RECEIVE_MAX) {
                return Ok(false);
            }

            let Some(frame) = self.input.next_frame().map_err(CloseReason::Fault)? else {
                return Ok(true);
            };
            traffic.packets += 1;
            traffic.bytes += frame.bytes;

            match self
                .decoder
                .decode(frame, &mut self.input.buffer)
                .map_err(CloseReason::Fault)?
            {
                Packet::Session(packet) => {
                    let counted = sending.session.set_alias_bytes(self.decoder.alias_bytes());
                    counted.map_err(|it| CloseReason::Fault(it.into()))?;
                    if let InboundPacket::Publish(_, message) | InboundPacket::Resend(_, message) =
                        &packet
                    {
                        traffic.payload_bytes += message.payload.len();
                    }
                    sending.session.receive(packet);
                }
                Packet::Ping => sending.unanswered_pings += 1,
                Packet::Disconnect(disconnection) => {
                    return Err(CloseReason::Disconnect(disconnection));
                }
            }
        }
    }

    /// Handles the packets that have already arrived, before the connection closes. Otherwise a client that disconnects
    /// and reconnects at once could lose its last publishes, or have its will published.
    async fn last_packets(&mut self, sending: &mut SendHalf<'_>) -> Option<CloseReason> {
        for _ in 0..LAST_READS_MAX {
            timeout(Duration::ZERO, self.input.fill(&mut self.stream))
                .await
                .ok()?
                .ok()?;
            match self.pass_packets(sending) {
                Ok(true) => {}
                Ok(false) => break,
                Err(end) => return Some(end),
            }
        }
        None
    }
}

impl SendHalf<'_> {
    /// Returns the memory of the client's unhandled packets, and the number of packets that wait to be sent to it.
    fn backlog(&self) -> (usize, usize) {
        let session = self.session.session();
        (session.queued_bytes(), session.unsent_packets())
    }

    fn holds_scarce_memory(&self) -> bool {
        let holds_messages = self.output.has_large_payload() || self.backlog().1 > 0;
        holds_messages && self.session.is_memory_short()
    }

    /// Drives the session and writes its packets, until the session or the socket has to wait. Yields to other tasks
    /// after `WRITES_PER_TURN` writes.
    fn pump(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        self.output.step = self.throttling.output_step();
        for _ in 0..WRITES_PER_TURN {
            self.session
                .drive(cx)
                .map_err(|it| CloseReason::Fault(it.into()))?;
            if !self.may_send {
                return Ok(());
            }
            let had_room = self.output.has_room();
            let has_added = self
                .fill_output()
                .inspect_err(|_| self.may_send = false)
                .map_err(CloseReason::Fault)?;
            match self.output.poll_write(cx, &mut self.stream) {
                Poll::Ready(Err(_)) => {
                    self.may_send = false;
                    self.output = Output::default();
                    return Err(CloseReason::Lost);
                }
                _ if has_added || !had_room && self.output.has_room() => {}
                _ => return Ok(()),
            }
        }
        cx.waker().wake_by_ref();
        Ok(())
    }

    /// Encodes pending PINGRESPs and the session's packets into the output buffer, while it has room. Returns true if
    /// there was at least one packet.
    fn fill_output(&mut self) -> Result<bool, ProtocolFault> {
        let mut has_added = false;
        let mut time = None;
        let mut traffic = MqttTraffic::default();
        while self.output.has_room() {
            let start = self.output.buffer.len();
            if self.unanswered_pings > 0 {
                self.unanswered_pings -= 1;
                ClientLimits::pong(&mut self.output.buffer);
                traffic.packets += 1;
                traffic.bytes += self.output.buffer.len() - start;
            } else if let Some(packet) = self.session.next_packet() {
                let OutboundPacket::Publish(outgoing) = packet else {
                    self.limits.answer(&mut self.output.buffer, packet)?;
                    traffic.packets += 1;
                    traffic.bytes += self.output.buffer.len() - start;
                    has_added = true;
                    continue;
                };
                let time = *time.get_or_insert_with(|| self.session.time());

                if self
                    .limits
                    .publish_head(&mut self.output.buffer, &outgoing, time)
                {
                    let payload_bytes = outgoing.delivery.entry.message.payload.len();
                    traffic.packets += 1;
                    traffic.bytes += self.output.buffer.len() - start + payload_bytes;
                    traffic.payload_bytes += payload_bytes;
                    self.output.add_payload(outgoing.delivery.entry);
                } else if let Some(id) = outgoing.id {
                    self.session.receive(InboundPacket::TooLarge(id));
                }
            } else {
                break;
            }
            has_added = true;
        }

        self.session.count_sent(traffic);
        Ok(has_added)
    }

    /// Responds to the packets received so far, then stores the session while the client reads the remaining output.
    async fn close(mut self, end: CloseReason) {
        self.session.begin_closing();
        poll_fn(|cx| {
            while self.pump(cx).is_err() {}
            if self.session.is_settled() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;

        let Self {
            session,
            mut stream,
            mut output,
            limits,
            ..
        } = self;
        let (notify_stored, stored) = oneshot::channel();
        let store_session = async {
            let disconnection = match end {
                CloseReason::Disconnect(disconnection) => disconnection,
                CloseReason::Lost | CloseReason::Fault(_) => Disconnection::default(),
            };
            session.close(disconnection).await;
            let _ = notify_stored.send(());
        };

        let final_packets = async {
            output.write(&mut stream).await?;
            match &end {
                // DISCONNECT has no acknowledgement, so keep the connection open until the session is stored. The close
                // then tells the client that its DISCONNECT is durable: even after a crash, the node will not publish a
                // will message that the DISCONNECT discarded.
                CloseReason::Disconnect(_) => drop(timeout(STORE_TIMEOUT, stored).await),
                CloseReason::Fault(fault) => {
                    limits.disconnect(&mut output.buffer, fault);
                    output.write(&mut stream).await?;
                }
                CloseReason::Lost => {}
            }
            stream.shutdown().await
        };
        let _ = tokio::join!(store_session, timeout(CLOSE_TIMEOUT, final_packets));
    }
}
