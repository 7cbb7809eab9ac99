//! Saves a queue for a backup, and restores it.

use broker_api::error::GroupError;
use broker_remote::version::{VERSION_OF_PARKING, VERSION_OF_SHARE_GROUPS};
use groups::GroupName;
use queue::{CallId, Input, Queue, Request, SavedQueue};

use super::QueueService;
use super::host::stored_reply;
use crate::coordinator::Coordinator;

impl QueueService {
    /// Returns `None` if the name is not that of a queue.
    pub(crate) fn save(&self, coordinator: &Coordinator, name: &GroupName) -> Option<SavedQueue> {
        if let Some(host) = coordinator.queues.get(name) {
            return Some(host.update(|state| {
                host.exchange_marks(state);
                state.queue.save()
            }));
        }

        let (topic, settings) = self.progress.queue(name)?;
        let start = self.start_after_fallback(name, self.topics.by_name(&topic)?.id);
        let request = Request::Bind { topic, start };
        let now = self.node.now();
        let mut queue = Queue::new(now, 0, settings);
        let token = CallId(0);
        queue.handle(now, Input::Request { token, request });
        Some(queue.save())
    }

    pub(crate) async fn restore(
        &self,
        coordinator: &Coordinator,
        name: GroupName,
        saved: Box<SavedQueue>,
    ) -> Result<(), GroupError> {
        if saved.has_newer_state() {
            self.require_version(VERSION_OF_PARKING).await?;
        }
        if saved.has_share_state() {
            self.require_version(VERSION_OF_SHARE_GROUPS).await?;
        }
        let host = self
            .add_queue(coordinator, name, saved.settings.clone(), None)
            .await?;
        let _lock = host.failed_lock.lock().await;
        let (_, mut reply) = host.update(|state| {
            host.interrupt_reader();
            host.submit(state, Request::Restore(saved))
        });
        stored_reply(&mut reply).await.map(drop)
    }
}
