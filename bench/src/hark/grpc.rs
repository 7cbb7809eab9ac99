//! Publishes, subscribes and takes jobs over gRPC streams.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use grpc_api::answer_request::Verdict;
use grpc_api::publish_response::Outcome;
use grpc_api::{
    Ack, AnswerRequest, PublishRequest, PublishResponse, Record, SubscribeRequest,
    SubscribeResponse, WorkRequest, WorkResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;
use tonic_prost::prost::Message;

use super::{QUEUE, TOPIC};
use crate::clock::{Clock, Tally};
use crate::message::{Messages, number};
use crate::system::{IN_FLIGHT, Start};

/// A publish stream on a dedicated connection.
#[derive(Debug)]
pub(crate) struct GrpcWriter {
    requests: mpsc::UnboundedSender<PublishRequest>,
    responses: Streaming<PublishResponse>,
    partitions: u32,
    /// The round-robin position.
    partition: u32,
}

/// A subscription on a dedicated connection.
#[derive(Debug)]
pub(crate) struct GrpcReader {
    responses: Streaming<SubscribeResponse>,
    received: VecDeque<Record>,
}

/// A worker of a queue on a dedicated connection.
#[derive(Debug)]
pub(crate) struct GrpcWorker {
    requests: mpsc::UnboundedSender<WorkRequest>,
    responses: Streaming<WorkResponse>,
    /// The leases of the last jobs.
    leases: Vec<String>,
}

impl GrpcWriter {
    pub(crate) async fn open(address: SocketAddr, index: usize, partitions: u32) -> Result<Self> {
        let (requests, sent) = mpsc::unbounded_channel();
        Ok(Self {
            requests,
            responses: open_stream(address, "/hark.v1.Hark/PublishStream", sent).await?,
            partitions,
            partition: u32::try_from(index)? % partitions,
        })
    }

    pub(crate) async fn publish(&mut self, message: Bytes) -> Result<()> {
        self.send(message)?;
        self.receipt().await
    }

    /// Sends the next message whenever the oldest one in flight is acknowledged.
    pub(crate) async fn flood(&mut self, mut messages: Messages, clock: Clock) -> Result<Tally> {
        let mut tally = Tally::new(clock)?;
        let mut in_flight = VecDeque::with_capacity(IN_FLIGHT);
        loop {
            while in_flight.len() < IN_FLIGHT && !clock.is_over() {
                in_flight.push_back(Instant::now());
                self.send(messages.make())?;
            }
            let Some(sent) = in_flight.pop_front() else {
                return Ok(tally);
            };
            self.receipt().await?;
            tally.note(sent, 1)?;
        }
    }

    /// Sends a message without waiting for its receipt.
    pub(crate) fn send(&mut self, message: Bytes) -> Result<()> {
        self.partition = (self.partition + 1) % self.partitions;
        let request = PublishRequest {
            topic: TOPIC.to_owned(),
            message: Some(message),
            partition: Some(self.partition),
            ..PublishRequest::default()
        };
        self.requests.send(request).context("the stream has ended")
    }

    /// Waits for the receipt of the oldest message in flight.
    pub(crate) async fn receipt(&mut self) -> Result<()> {
        match self.responses.message().await?.and_then(|it| it.outcome) {
            Some(Outcome::Receipt(_)) => Ok(()),
            other => bail!("not a receipt: {other:?}"),
        }
    }
}

impl GrpcReader {
    /// Subscribes, and returns once the node has fixed the start offset.
    pub(crate) async fn open(address: SocketAddr, start: Start) -> Result<Self> {
        let request = Request::new(SubscribeRequest {
            topic: TOPIC.to_owned(),
            start: start.word().to_owned(),
            ..SubscribeRequest::default()
        });
        let path = "/hark.v1.Hark/Subscribe".parse()?;
        let opened = connect(address)
            .await?
            .server_streaming(request, path, ProstCodec::default())
            .await;
        let mut reader = Self {
            responses: opened?.into_inner(),
            received: VecDeque::new(),
        };
        reader.receive().await?;
        Ok(reader)
    }

    pub(crate) async fn next(&mut self) -> Result<u64> {
        loop {
            match self.received.pop_front() {
                Some(record) => return number(record.message()).context("not a message"),
                None => self.receive().await?,
            }
        }
    }

    async fn receive(&mut self) -> Result<()> {
        let response = self.responses.message().await?;
        self.received
            .extend(response.context("the stream has ended")?.records);
        Ok(())
    }
}

impl GrpcWorker {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        let (requests, sent) = mpsc::unbounded_channel();
        requests.send(WorkRequest {
            topic: TOPIC.to_owned(),
            group: QUEUE.to_owned(),
            ..WorkRequest::default()
        })?;
        Ok(Self {
            requests,
            responses: open_stream(address, "/hark.v1.Hark/Work", sent).await?,
            leases: Vec::new(),
        })
    }

    pub(crate) async fn ack_and_take(&mut self, max: u64) -> Result<Vec<u64>> {
        let leases = std::mem::take(&mut self.leases);
        let mut unconfirmed = leases.len();
        let request = WorkRequest {
            credit: u32::try_from(max)?,
            answers: vec![AnswerRequest {
                leases,
                verdict: Some(Verdict::Ack(Ack {})),
                ..AnswerRequest::default()
            }],
            ..WorkRequest::default()
        };
        self.requests
            .send(request)
            .context("the stream has ended")?;
        let mut jobs = Vec::new();
        while unconfirmed > 0 || (jobs.len() as u64) < max {
            let response = self.responses.message().await?;
            let response = response.context("the stream has ended")?;
            for result in response.results {
                ensure!(result.ok && unconfirmed > 0, "unexpected {result:?}");
                unconfirmed -= 1;
            }
            for record in response.records {
                jobs.push(number(record.message()).context("not a job")?);
                self.leases.push(record.lease);
            }
        }
        Ok(jobs)
    }
}

/// Starts a call that streams in both directions.
async fn open_stream<Q: Message + 'static, A: Message + Default + 'static>(
    address: SocketAddr,
    path: &str,
    requests: mpsc::UnboundedReceiver<Q>,
) -> Result<Streaming<A>> {
    let request = Request::new(UnboundedReceiverStream::new(requests));
    let mut grpc = connect(address).await?;
    let opened = grpc.streaming(request, path.parse()?, ProstCodec::default());
    Ok(opened.await?.into_inner())
}

async fn connect(address: SocketAddr) -> Result<Grpc<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let mut grpc = Grpc::new(endpoint.connect().await?);
    grpc.ready().await?;
    Ok(grpc)
}
