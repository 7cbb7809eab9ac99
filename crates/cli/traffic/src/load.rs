//! The state that the senders and receivers of `hark load` share.

mod receiver;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use analysis::Tally;
use analysis::event::Event;
use sorted::SortedMap;

pub use self::receiver::Receiver;
use crate::TrafficSettings;
use crate::log::EventLog;
use crate::message::Series;

#[derive(Debug)]
pub struct LoadRun {
    pub senders: u32,
    /// The number of messages after which the run ends.
    pub count: Option<u64>,
    pub duration: Option<Duration>,
    /// True if the receivers start at the end of the topic. They then see only new messages, and can measure latencies.
    pub is_live: bool,
    pub traffic: TrafficSettings,
    pub log: RefCell<EventLog>,
    pub tally: RefCell<Tally>,
    /// One past the last acknowledged sequence number, for each sender and partition.
    pub ends: RefCell<SortedMap<Series, u64>>,
    pub acknowledged: Cell<u64>,
    /// The number of messages received, summed over all receivers.
    pub received: Cell<u64>,
}

impl LoadRun {
    pub fn emit(&self, event: &Event) {
        self.log.borrow_mut().write(event);
        let taken = self.tally.borrow_mut().take(event);
        debug_assert!(taken.is_ok(), "a run begins once, and with its start");
        match event {
            Event::Acknowledged(batch) => {
                let count = batch.waits.len() as u64;
                self.acknowledged.update(|before| before + count);
                let series = Series {
                    writer: batch.sender,
                    partition: batch.partition,
                };
                let mut ends = self.ends.borrow_mut();
                let end = ends.entry(series).or_default();
                *end = (batch.first + count).max(*end);
            }
            Event::Received(messages) => self.received.update(|before| before + messages.count),
            _ => {}
        }
    }
}
