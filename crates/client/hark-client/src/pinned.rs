//! Retries of messages with an id in a gossip topic. Another node may store a second copy, and a stalled node would give its own a
//! late timestamp, which can undo the next value of the key. So once a node may have the message, retries stay there for a while.
//! Then a second copy is better than an error, after which the application could only send the message again.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::servers::Server;
use crate::{CallError, Client, Request};

/// Covers a broken connection, and a restart.
const PINNED_FOR: Duration = Duration::from_secs(10);

/// The server that may have executed a request, and the error that has left that open.
#[derive(Debug)]
pub(crate) struct PinnedServer {
    server: Server,
    until: Instant,
    pub(crate) error: CallError,
}

impl Client {
    /// Sends a request to the pinned server, or else to the current one, which is pinned if the outcome is unknown.
    pub(crate) async fn call_pinned(
        &self,
        request: &Request,
        pinned: &mut Option<PinnedServer>,
    ) -> Result<Bytes, CallError> {
        let current = self.servers.lock().in_order().into_iter().next();
        let kept = pinned.as_ref().filter(|it| Instant::now() < it.until);
        let server = kept.map(|it| it.server.clone()).or(current);
        let only = Vec::from_iter(server.clone());
        let outcome = self.call_in_order(request, only).await;
        if let (Err(error), Some(server)) = (&outcome, server)
            && error.may_have_executed()
        {
            let error = error.clone();
            let until =
                (pinned.as_ref()).map_or_else(|| Instant::now() + PINNED_FOR, |it| it.until);
            *pinned = Some(PinnedServer {
                server,
                until,
                error,
            });
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::testing::{client_of, serve};
    use crate::{Message, Schedule};

    /// Starts a node with a topic in this mode, which drops its first `lost` publishes. Its receipts have `name` as their topic.
    fn node(name: &'static str, mode: &'static str, mut lost: u32) -> SocketAddr {
        serve(move |it| {
            if it.head[0].contains("/status") {
                let refusal = r#"{"error":{"code":"not_authorized","message":""}}"#;
                return it.respond(403, "", refusal);
            }
            let body = match it.head[0].contains("/publish") {
                true if lost > 0 => {
                    lost -= 1;
                    return;
                }
                true => format!(
                    r#"{{"topic":"{name}","partition":0,"offset":0,"timestamp":0,"mode":"{mode}","epoch":0,"copies":1,"id":"i","deliver_at":0}}"#
                ),
                false if it.head[0].contains("/whoami") => {
                    r#"{"admin":false,"login":"off","time":0,"servers":[]}"#.to_owned()
                }
                false => format!(
                    r#"{{"producer_id":1,"epoch":0,"topic":{{"name":"t","id":"i","partitions":1,"max_message_bytes":999,"mode":"{mode}"}}}}"#
                ),
            };
            it.respond(200, "", &body);
        })
    }

    #[tokio::test]
    async fn only_in_a_gossip_topic_a_message_with_an_id_stays_with_its_node() {
        for (mode, expected) in [("gossip", "first"), ("leader", "second")] {
            let client = || {
                let first = node("first", mode, 2);
                client_of(format!("{first},{}", node("second", mode, 0)))
            };
            let producer = client().producer("t").connect().await.unwrap();
            let receipt = producer.send(Message::new("m").id("i")).await.unwrap();
            assert_eq!(receipt.topic, expected);
            let later = Schedule::after(Duration::from_secs(9));
            let receipt = client().schedule("t", "m", &later).await.unwrap();
            assert_eq!(receipt.topic, expected);
        }
    }

    #[tokio::test]
    async fn a_node_that_does_not_return_is_left() {
        let (first, second) = (
            node("first", "gossip", u32::MAX),
            node("second", "gossip", 0),
        );
        let (client, mut pinned) = (client_of(format!("{first},{second}")), None);
        let request = Request::post(&["publish"]).harmless();
        for _ in 0..2 {
            client.call_pinned(&request, &mut pinned).await.unwrap_err();
        }
        pinned.as_mut().unwrap().until = Instant::now();
        let receipt = client.call_pinned(&request, &mut pinned).await.unwrap();
        assert!(str::from_utf8(&receipt).unwrap().contains("second"));
    }
}
