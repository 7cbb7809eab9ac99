//! Prints the messages of a queue, and acknowledges them once they are written and, for a pipe, read.

use std::time::Duration;

use hark_client::Lease;
use model::limits::POLL_RECORDS_DEFAULT;
use pubsub_records::requests;
use terminal::exit::Outcome;
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::time::{Instant, timeout};

use super::{QueueSource, note_lost, while_leased};
use crate::subscribe::topic_reader::FLUSH_TIMEOUT;
use crate::subscribe::{ANSWER_TIMEOUT, StopEvents, StopReason};

/// The threshold for a fast read. If a batch is read from a pipe within this time, the next batch is twice as large.
/// Otherwise the next batch has one message, so that a slow reader does not hold messages that other workers could
/// process.
const FAST_READ: Duration = Duration::from_millis(50);

#[derive(Debug)]
struct QueuePrinter {
    source: QueueSource,
    /// The leases of the current batch.
    leases: Vec<Lease>,
    /// The number of messages at the start of the current batch that have been printed.
    printed: usize,
}

pub(super) async fn run(source: QueueSource, mut stop_events: StopEvents) -> Outcome {
    let mut printer = QueuePrinter {
        source,
        leases: Vec::new(),
        printed: 0,
    };
    let end = stop_events.of(printer.follow()).await;
    let limit = tokio::select! {
        () = printer.shut_down() => ANSWER_TIMEOUT,
        () = stop_events.stop.again() => HURRY,
    };
    printer.source.release(&printer.leases, limit).await;
    printer.source.reader.finish(end?, &mut stop_events).await
}

impl QueuePrinter {
    async fn follow(&mut self) -> Outcome<StopReason> {
        self.source.connect().await?;

        let is_pipe = self.source.reader.stdout.is_pipe();
        let mut batch = if is_pipe { 1 } else { POLL_RECORDS_DEFAULT };
        while !self.source.reader.printer.is_done() {
            let Some(records) = self.source.take(batch.min(self.source.wanted())).await? else {
                break;
            };
            self.leases = records.iter().map(Lease::from).collect();

            let reader = &mut self.source.reader;
            let begun = Instant::now();
            for leased in &records {
                reader
                    .printer
                    .record(&mut reader.context.out, &leased.record)?;
                if reader.printer.refusal().is_err() {
                    break;
                }
                self.printed += 1;
            }

            let read = async {
                reader.queue_output().await?;
                reader.stdout.taken().await
            };
            // Lost leases are ignored here, because `acknowledge` reports them.
            while_leased(&self.source.worker, &self.leases, drop, read).await?;

            // The batch grows while the pipe is read quickly. A slow reader gets one message at a time.
            if is_pipe {
                batch = if begun.elapsed() <= FAST_READ {
                    (2 * records.len()).clamp(1, POLL_RECORDS_DEFAULT)
                } else {
                    1
                };
            }
            self.acknowledge().await?;
        }
        Ok(StopReason::Complete)
    }

    async fn acknowledge(&mut self) -> Outcome {
        let (printed, _) = self.leases.split_at(self.printed);
        let lost = requests::acknowledge(&self.source.worker, printed).await?;
        if let Some(why) = lost.first() {
            note_lost(&counted(lost.len() as u64, "printed message"), why);
        }
        self.leases.drain(..std::mem::take(&mut self.printed));
        Ok(())
    }

    /// Acknowledges the current batch if all of its output was read.
    async fn shut_down(&mut self) {
        self.source.cancel_take().await;
        let reader = &mut self.source.reader;
        let is_queued = std::mem::take(reader.context.out.kept()).is_empty();
        let has_printed = self.printed > 0 && is_queued;
        if !has_printed || timeout(FLUSH_TIMEOUT, reader.stdout.taken()).await != Ok(Ok(())) {
            return;
        }
        if timeout(ANSWER_TIMEOUT, self.acknowledge()).await != Ok(Ok(())) {
            note("hark: the last messages were not acknowledged, and may be delivered again");
        }
    }
}
