//! One connection: receives requests, runs them, and sends their responses in the order of the requests.
//!
//! Produce requests run concurrently with each other, so that they share a disk sync. Every other request runs alone,
//! as in Kafka. Receiving, running and sending happen concurrently in one task, so that a client that does not read its
//! responses cannot stall appends that are in progress.

mod receive;
mod send;

use std::io::ErrorKind;
use std::sync::Arc;

use futures_util::stream::{FuturesOrdered, StreamExt as _};
use listener::{Connection, LimitError, Stream};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use self::receive::Receiver;
use crate::KafkaService;
use crate::apis::{Job, Outcome};
use crate::error::CloseReason;
use crate::session::Session;
use crate::share::exchange::end_session;

/// The response to an HTTP request on a Kafka port. Its body ends with the connection.
const HTTP_REFUSAL: &str = concat!(
    "HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n",
    r#"{"error":{"code":"invalid_request","message":"#,
    r#""this port is for Kafka; send HTTP requests to the client port, 7070 by default"}}"#,
    "\n"
);

/// A request or response with its permit for being in flight. The channels between the steps are unbounded, so only the
/// permits limit their length.
struct InFlightMessage<T> {
    value: T,
    turn: OwnedSemaphorePermit,
}

pub(crate) async fn serve(service: Arc<KafkaService>, stream: Stream, connection: Connection) {
    let Some(local) = stream.local_address() else {
        return;
    };
    let own_host = &service.kafka.own_host;
    let used_address = own_host.used_address(service.port, local, stream.server_name());
    let session = Session::open(&service, connection, used_address);
    let (reader, mut writer) = tokio::io::split(stream);
    let (started, jobs) = unbounded_channel();
    let (finished, outcomes) = unbounded_channel();
    let receiver = Receiver::new(&service.kafka, &session, reader, started);
    let sent = send::send_all(&mut writer, outcomes, &session);
    let ended = tokio::select! {
        biased;
        ended = receiver.run() => ended,
        () = run(jobs, finished) => Ok(()),
        ended = sent => ended,
        why = session.until_login_is_late() => Err(why),
    };
    if let Err(why) = &ended {
        log(&session, why);
    }
    if matches!(ended, Err(CloseReason::Http)) {
        let _ =
            tokio::time::timeout(listener::LINGER, writer.write_all(HTTP_REFUSAL.as_bytes())).await;
    }
    Box::pin(end_session(&session)).await;
    let _ = tokio::time::timeout(listener::LINGER, writer.shutdown()).await;
}

/// Runs the jobs concurrently. Each job is first polled in the order of arrival, and outcomes are passed on in that order.
async fn run(
    mut jobs: UnboundedReceiver<InFlightMessage<Job>>,
    finished: UnboundedSender<InFlightMessage<Outcome>>,
) {
    let mut running = FuturesOrdered::new();
    loop {
        tokio::select! {
            biased;
            Some(InFlightMessage { value, turn }) = jobs.recv() => {
                running.push_back(async move { InFlightMessage { value: value.await, turn } });
            }
            Some(outcome) = running.next() => drop(finished.send(outcome)),
            else => return,
        }
    }
}

fn log(session: &Session, why: &CloseReason) {
    let client = session.connection.client;
    match why {
        CloseReason::Io(error) if error.kind() != ErrorKind::InvalidData => {
            tracing::debug!(%client, %why, "a Kafka connection broke");
        }
        CloseReason::LoginRejected(_) => {
            tracing::debug!(%client, %why, "closing a Kafka connection");
        }
        CloseReason::Limit(LimitError::Closing) => {}
        _ => tracing::warn!(%client, %why, "closing a Kafka connection"),
    }
}
