//! A worker of a queue, over HTTP.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::connection::Connection;
use super::{QUEUE, TOPIC};
use crate::message::number;

#[derive(Debug)]
pub(crate) struct Worker {
    connection: Connection,
    /// The leases of the last jobs.
    leases: Vec<String>,
}

impl Worker {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        Ok(Self {
            connection: Connection::open(address).await?,
            leases: Vec::new(),
        })
    }

    pub(crate) async fn ack_and_take(&mut self, max: u64) -> Result<Vec<u64>> {
        let leases = std::mem::take(&mut self.leases);
        let acks = leases.len();
        let (target, request) = match max {
            0 if acks == 0 => return Ok(Vec::new()),
            0 => ("/ack", json!({"group": QUEUE, "leases": leases})),
            _ => (
                "/take",
                json!({"topic": TOPIC, "group": QUEUE, "max": max, "ack": leases}),
            ),
        };
        let body = request.to_string().into();
        let answer = self.connection.post(target, "application/json", body);
        let answer: Value = serde_json::from_slice(&answer.await?)?;
        let list = |field| answer.get(field).and_then(Value::as_array);
        let entries = |field| list(field).into_iter().flatten();
        let is_ok = |result: &&Value| result.get("ok") == Some(&Value::Bool(true));
        let confirmed = entries("results").filter(is_ok).count();
        ensure!(
            confirmed == acks,
            "{confirmed} of {acks} acks are confirmed"
        );
        let mut jobs = Vec::new();
        for record in entries("records") {
            let text = |field| record.get(field).and_then(Value::as_str);
            let job = text("message").and_then(|it| number(it.as_bytes()));
            jobs.push(job.context("not a job")?);
            self.leases.push(text("lease").context("no lease")?.into());
        }
        Ok(jobs)
    }
}
