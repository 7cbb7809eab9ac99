//! Hedged requests: the first answer of several servers counts.
//!
//! A node that is cut off from the others takes requests, and says only after ten seconds that it cannot do them. The
//! others would have answered long before. So a request that does no harm when several nodes do it goes to the next
//! server after a second, and the first answer counts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use serde::de::DeserializeOwned;

use super::servers::Server;
use super::{CallError, Client, Request};
use crate::client::decode;
use crate::url::ServerUrl;

/// A server that takes longer is not waited for alone.
const SOON: Duration = Duration::from_secs(1);

/// Whether a request is with several servers. One of a client at a time, or a cluster that is merely slow would get
/// everything twice.
#[derive(Debug, Default)]
pub(super) struct Hedging(AtomicBool);

/// The right to send a request to another server, too.
struct Permit<'a>(&'a Hedging);

impl Hedging {
    fn permit(&self) -> Option<Permit<'_>> {
        let was_taken = self.0.swap(true, Ordering::AcqRel);
        (!was_taken).then_some(Permit(self))
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::Release);
    }
}

impl Client {
    /// The answer to a request, decoded. Several servers may get it: only for what is done once, however often it
    /// is asked for.
    pub async fn ask_anyone<T: DeserializeOwned>(&self, request: &Request) -> Result<T, CallError> {
        let mut turn = self.servers.lock().in_turn();
        let mut asked = vec![first_of(&turn)];
        let mut answers = FuturesUnordered::new();
        answers.push(self.ask_these(request, std::mem::take(&mut turn)));
        let (mut failure, mut permit) = (None, None);
        loop {
            tokio::select! {
                biased;
                Some(answer) = answers.next() => match answer {
                    Ok(answer) => return decode(&answer),
                    Err(error) if !error.may_pass() && !matches!(error, CallError::Insecure(_)) => return Err(error),
                    Err(error) => {
                        // What may have been done must be known of.
                        let error = match failure.take() {
                            Some(earlier) if CallError::may_be_done(&earlier) => earlier,
                            // A refused certificate is final only if every attempt ends with one.
                            Some(earlier) if !error.may_pass() => earlier,
                            _ => error,
                        };
                        if answers.is_empty() {
                            return Err(error);
                        }
                        failure = Some(error);
                    }
                },
                () = tokio::time::sleep(SOON) => {
                    if !self.servers.lock().has_others() {
                        // It may know of others, though it does not reach them.
                        self.learn().await;
                    }
                    let turn = self.servers.lock().in_turn();
                    // Another server has answered a request that the one asked here has not.
                    let is_left = !asked.contains(&first_of(&turn));
                    if !is_left && permit.is_none() {
                        permit = self.hedging.permit();
                    }
                    let next: Vec<Server> = turn
                        .into_iter()
                        .filter(|server| !asked.contains(&Some(server.url.clone())))
                        .collect();
                    if (is_left || permit.is_some()) && !next.is_empty() {
                        asked.push(first_of(&next));
                        answers.push(self.ask_these(request, next));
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
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// A server that answers every request with this after a while, or never.
    fn server(answers: Option<&'static str>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                std::thread::spawn(move || serve(stream.unwrap(), answers));
            }
        });
        address
    }

    fn serve(mut stream: TcpStream, answers: Option<&str>) {
        let mut request = [0; 4096];
        while let Ok(1..) = stream.read(&mut request) {
            if let Some(answer) = answers {
                let head = format!(
                    "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n",
                    answer.len()
                );
                stream.write_all((head + answer).as_bytes()).unwrap();
            }
        }
    }

    #[tokio::test]
    async fn a_server_that_takes_long_is_not_waited_for_alone() {
        let (slow, quick) = (server(None), server(Some("7")));
        let client = Client::new(&format!("{slow},{quick}").into()).unwrap();
        let request = Request::post(&["x"]).answers_within(Duration::from_secs(10));
        let begun = std::time::Instant::now();
        assert_eq!(client.ask_anyone::<u8>(&request).await, Ok(7));
        let took = begun.elapsed();
        assert!(took >= SOON && took < 5 * SOON, "{took:?}");
        // It stays with the one that answers.
        assert_eq!(client.ask::<u8>(&request).await, Ok(7));
    }

    #[tokio::test]
    async fn one_request_at_a_time_goes_to_several() {
        let hedging = Hedging::default();
        let permit = hedging.permit();
        assert!(permit.is_some() && hedging.permit().is_none());
        drop(permit);
        assert!(hedging.permit().is_some());
    }
}
