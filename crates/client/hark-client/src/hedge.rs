//! Hedged requests (Dean and Barroso, "The Tail at Scale").
//!
//! A node that is partitioned from the cluster accepts requests and fails them only after ten seconds. So after one
//! second an idempotent request is also sent to the next server, and the first response wins. A large request is not
//! hedged while it may still be uploading over a slow network.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use serde::de::DeserializeOwned;

use super::servers::Server;
use super::{CallError, Client, Request};
use crate::client::Call;
use crate::response::decode;
use crate::url::ServerUrl;

const HEDGE_DELAY: Duration = Duration::from_secs(1);

impl Client {
    /// Sends a request, also to further servers if the first is slow, and decodes the first response. Several servers
    /// may execute the request, so it must be idempotent.
    pub async fn call_hedged<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<T, CallError> {
        decode(&self.call_bytes_hedged(request).await?)
    }

    pub(crate) fn call_bytes_hedged<'a>(&'a self, request: &'a Request) -> Call<'a, Bytes> {
        Box::pin(self.hedge(request))
    }

    async fn hedge(&self, request: &Request) -> Result<Bytes, CallError> {
        let turn = self.servers.lock().in_order();
        let mut asked = vec![first_of(&turn)];
        let mut answers = FuturesUnordered::new();
        answers.push(self.call_in_order(request, turn));
        let mut failure = None;
        let mut permit = None;

        loop {
            tokio::select! {
                biased;
                Some(answer) = answers.next() => match answer {
                    Ok(answer) => return Ok(answer),
                    Err(error) if !error.is_retryable() && !matches!(error, CallError::Insecure(_)) => return Err(error),
                    Err(error) => {
                        // Keep the earlier error in two cases: if its request may have been executed, or if the new
                        // error is a certificate error, which would stop the caller from retrying.
                        let is_kept = |it: &CallError| it.may_have_executed() || !error.is_retryable();
                        let error = failure.take().filter(is_kept).unwrap_or(error);
                        if answers.is_empty() {
                            return Err(error);
                        }
                        failure = Some(error);
                    }
                },
                () = tokio::time::sleep(HEDGE_DELAY) => {
                    if !self.servers.lock().has_others() {
                        // No other server is known, so fetch the node list. Even a node cut off from its cluster can
                        // serve it.
                        self.learn().await;
                    }

                    let turn = self.servers.lock().in_order();
                    // If another request has already failed over to a new current server, try that server without
                    // taking the hedging lock.
                    let has_failed_over = !asked.contains(&first_of(&turn));
                    if !has_failed_over && permit.is_none() {
                        permit = self.hedging.try_lock().ok();
                    }

                    let next: Vec<Server> = turn
                        .into_iter()
                        .filter(|server| !asked.contains(&Some(server.url.clone())))
                        .collect();
                    let Some(url) = first_of(&next) else { continue };
                    if (has_failed_over || permit.is_some()) && self.has_room_for(request, &url).await {
                        asked.push(Some(url));
                        answers.push(self.call_in_order(request, next));
                    }
                }
            }
        }
    }
}

fn first_of(servers: &[Server]) -> Option<ServerUrl> {
    servers.first().map(|server| server.url.clone())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;
    use crate::testing::{client_of, serve};

    #[tokio::test]
    async fn a_producer_stops_hedging_after_a_gossip_receipt() {
        let grant = r#"{"producer_id":1,"epoch":0,"topic":{"name":"t","id":"i","partitions":1,"max_message_bytes":999,"mode":"leader"}}"#;
        let receipt = r#"{"topic":"t","partition":0,"offset":0,"last_offset":0,"timestamp":0,"mode":"gossip","epoch":0,"copies":1}"#;
        let client = client_of(serve(move |it| it.respond(200, "", grant)));
        let (mut batcher, sender) = client.producer("t").connect_parts().await.unwrap();
        let node = client_of(serve(move |it| it.respond(200, "", receipt)));
        *client.servers.lock() = crate::servers::Servers::new(node.named());
        batcher.push(1, &model::Record::default()).unwrap();
        assert!(sender.may_hedge.load(Relaxed));
        sender.deliver(&batcher.next(true).unwrap()).await.unwrap();
        assert!(!sender.may_hedge.load(Relaxed));
    }

    #[tokio::test]
    async fn a_slow_request_is_hedged_to_the_next_server() {
        // The slow server keeps its connections open and passes health probes, so only a hedge can succeed.
        let slow = serve(std::mem::forget);
        let quick = serve(|it| it.respond(200, "", "7"));
        let client = client_of(format!("{slow},{quick}"));
        let request = Request::post(&["x"]);
        let begun = std::time::Instant::now();
        assert_eq!(client.call_hedged::<u8>(&request).await, Ok(7));
        let took = begun.elapsed();
        assert!(took >= HEDGE_DELAY && took < 5 * HEDGE_DELAY, "{took:?}");
        // The client keeps using the server that responded.
        assert_eq!(client.ask::<u8>(&request).await, Ok(7));
    }

    #[tokio::test]
    async fn a_large_request_is_hedged_only_over_an_idle_link() {
        let silent = serve(std::mem::forget);
        let quick = serve(|it| it.respond(200, "", ""));
        let behind_a_queue = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = client_of(format!("{silent},{}", behind_a_queue.local_addr().unwrap()));
        let [small, large] =
            [100, 100_000].map(|bytes| Request::post(&["x"]).body("text/plain", vec![0; bytes]));
        let next = client.named().remove(1);
        assert!(client.has_room_for(&small, &next).await);
        assert!(!client.has_room_for(&large, &next).await);
        let client = client_of(format!("{silent},{quick}"));
        assert!(client.call_bytes_hedged(&large).await.is_ok());
    }
}
