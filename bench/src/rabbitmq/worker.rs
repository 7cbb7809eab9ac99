//! A worker whose prefetch limit is the size of its takes.
//!
//! RabbitMQ pushes one job for each that is acknowledged, so an acknowledgement is also the next take. AMQP does not confirm it,
//! but the queue sends the next job only after it has committed the acknowledgement.

use amqprs::channel::{
    BasicAckArguments, BasicCancelArguments, BasicConsumeArguments, BasicQosArguments,
};
use anyhow::Result;

use super::QUEUE;
use super::reader::Deliveries;
use super::session::Session;

const CONSUMER: &str = "worker";

#[derive(Debug)]
pub(crate) struct Worker {
    session: Session,
    /// `None` before the first take, so that no job is delivered before the measurement begins.
    deliveries: Option<Deliveries>,
    /// The number of received jobs. It is also the last delivery tag, because a channel numbers its deliveries from 1.
    received: u64,
    acknowledged: u64,
}

impl Worker {
    pub(super) const fn new(session: Session) -> Self {
        Self {
            session,
            deliveries: None,
            received: 0,
            acknowledged: 0,
        }
    }

    /// Takes exactly `max` jobs, which must not be more than in the first take. A take of none is the last one.
    pub(crate) async fn ack_and_take(&mut self, max: u64) -> Result<Vec<u64>> {
        if max == 0 {
            self.finish().await?;
            return Ok(Vec::new());
        }

        let mut deliveries = match self.deliveries.take() {
            Some(deliveries) => {
                // A shorter take acknowledges fewer jobs, or it would receive some that another worker waits for.
                self.acknowledge_up_to(self.acknowledged + max).await?;
                deliveries
            }
            None => self.subscribe(max.try_into()?).await?,
        };

        let mut jobs = Vec::new();
        for _ in 0..max {
            jobs.push(deliveries.next().await?);
        }
        self.received += max;
        self.deliveries = Some(deliveries);
        Ok(jobs)
    }

    async fn subscribe(&self, prefetch: u16) -> Result<Deliveries> {
        let limit = BasicQosArguments::new(0, prefetch, false);
        self.session.channel.basic_qos(limit).await?;
        Deliveries::subscribe(&self.session, BasicConsumeArguments::new(QUEUE, CONSUMER)).await
    }

    /// Cancels the consumer first, so that its last acknowledgement requests no further jobs.
    async fn finish(&mut self) -> Result<()> {
        if self.deliveries.take().is_none() {
            return Ok(());
        }
        let consumer = BasicCancelArguments::new(CONSUMER);
        self.session.channel.basic_cancel(consumer).await?;
        self.acknowledge_up_to(self.received).await
    }

    async fn acknowledge_up_to(&mut self, tag: u64) -> Result<()> {
        self.acknowledged = tag;
        let all_earlier = BasicAckArguments::new(tag, true);
        Ok(self.session.channel.basic_ack(all_earlier).await?)
    }
}
