//! A reader that timestamps each message's arrival.

use std::net::SocketAddr;

use hark_client::sse::Parser;
use reqwest::Response;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use traffic::histogram::LatencyHistogram;

use crate::bench::replicas::WAIT_TIMEOUT;

/// A task that follows a topic over server-sent events.
#[derive(Debug)]
pub(super) struct Reader(JoinHandle<Outcome<Vec<Instant>>>);

impl Reader {
    /// Starts reading at the end of the topic. The task ends after `count` messages.
    pub(super) async fn start(address: SocketAddr, topic: &str, count: u32) -> Outcome<Self> {
        let client = hark_client::plain_http().tcp_nodelay(true).build();
        let url = format!("http://{address}/topics/{topic}/stream?from=latest");
        let client = client.while_doing("follow the topic")?;
        let answer = client.get(url).send().await;
        let answer = answer.and_then(Response::error_for_status);
        let mut stream = Stream {
            answer: answer.while_doing("follow the topic")?,
            events: Parser::default(),
        };
        // Once the first chunk has arrived, the node has resolved `from=latest` to an offset, so the stream cannot miss
        // a later publish.
        stream.receive().await?;
        Ok(Self(tokio::spawn(stream.arrivals(count as usize))))
    }

    /// Waits for all messages and returns their delivery latencies. `published` holds their publish times, in order.
    pub(super) async fn times(self, published: &[Instant]) -> Outcome<LatencyHistogram> {
        let arrivals = timeout(WAIT_TIMEOUT, self.0).await;
        let arrivals = arrivals
            .while_doing("read every message")?
            .while_doing("read every message")??;
        let mut times = LatencyHistogram::default();
        for (published, arrived) in published.iter().zip(arrivals) {
            times.note(arrived - *published);
        }
        Ok(times)
    }
}

#[derive(Debug)]
struct Stream {
    answer: Response,
    events: Parser,
}

impl Stream {
    async fn arrivals(mut self, count: usize) -> Outcome<Vec<Instant>> {
        let mut arrivals = Vec::with_capacity(count);
        while arrivals.len() < count {
            match self.events.next_event() {
                Some(event) if event.kind.is_empty() => arrivals.push(Instant::now()),
                Some(event) => {
                    return Err(Failure::failed(format!(
                        "unexpected event from the node: {event:?}"
                    )));
                }
                None => self.receive().await?,
            }
        }
        Ok(arrivals)
    }

    async fn receive(&mut self) -> Outcome {
        let bytes = self.answer.chunk().await.while_doing("follow the topic")?;
        let bytes = bytes.ok_or_else(|| Failure::failed("the node has ended the stream"))?;
        let taken = self.events.push(&bytes);
        taken.map_err(|_| Failure::failed("the node sent an event line that is too long"))
    }
}
