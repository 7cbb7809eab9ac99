//! The client requests that encode JSON for each message. Their futures are boxed here, so that they are compiled in
//! this crate, with optimisation.

use futures_util::TryFutureExt as _;
use futures_util::future::LocalBoxFuture;
use hark_client::{CallError, Client, Error, Lease, Message, Schedule, Verdict, Worker};

/// Acknowledges messages of a queue, and returns an error for each lease that was lost.
pub fn acknowledge<'a>(
    worker: &'a Worker,
    leases: &'a [Lease],
) -> LocalBoxFuture<'a, Result<Vec<CallError>, CallError>> {
    Box::pin(async {
        let results = worker.answer(leases, &Verdict::Ack).await?;
        Ok(results.into_iter().filter_map(Result::err).collect())
    })
}

pub fn schedule_all<'a>(
    client: &'a Client,
    topic: &'a str,
    messages: Vec<Message>,
    schedule: &'a Schedule,
) -> LocalBoxFuture<'a, Result<(), Error>> {
    Box::pin(client.schedule_all(topic, messages, schedule).map_ok(drop))
}
