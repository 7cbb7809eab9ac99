//! Withholds the messages of an unavailable partition from workers, so that they do not delay the messages of other
//! partitions.

use std::time::Duration;

use queue::{Input, Message};
use tasks::join_all;
use tokio::time::sleep;

use super::QueueHost;
use super::host::HostState;
use super::records::RecordLookup;

const PROBE_INTERVAL: Duration = Duration::from_millis(250);

impl QueueHost {
    /// Withholds these messages from workers, along with all later messages of their partitions.
    pub(super) fn pass_over(&self, state: &mut HostState, messages: impl Iterator<Item = Message>) {
        for message in messages {
            let first = state.unreadable.get(&message.partition);
            if first.is_none_or(|first| message.offset < first.offset) {
                state.unreadable.insert(message.partition, message);
                let input = Input::Unreadable(message.partition, Some(message.offset));
                self.handle(state, input);
                self.signals.became_unreadable.notify_one();
            }
        }
    }

    pub(super) async fn probe_unreadable(&self) {
        loop {
            let messages = Vec::from_iter(self.state.lock().unreadable.values().copied());
            if messages.is_empty() {
                self.signals.became_unreadable.notified().await;
            }
            sleep(PROBE_INTERVAL).await;
            join_all(messages.into_iter().map(|it| self.probe(it))).await;
        }
    }

    async fn probe(&self, message: Message) {
        let found = self.look_up(&[message]).await;
        if !matches!(found.first(), Some(RecordLookup::Unavailable)) {
            self.update(|state| {
                state.unreadable.remove(&message.partition);
                self.handle(state, Input::Unreadable(message.partition, None));
            });
        }
    }
}
