//! Saves a queue for a backup, and restores it.

use broker_api::error::GroupError;
use broker_remote::version::{VERSION_OF_PARKING, VERSION_OF_SHARE_GROUPS};
use groups::GroupName;
use queue::{CallId, Input, Queue, Request, SavedQueue};
use sorted::SortedMap;
use wire::Cursor;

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
        // Only a fallback coordinator has run this queue, and has shared its marks.
        let (topic, settings) = self.progress.queue(name)?;
        let (id, mut marks) = (self.topics.by_name(&topic)?.id, SortedMap::new());
        self.progress.merge(name, None, &mut marks);
        let marks = marks.into_iter().filter(|(log, _)| log.topic == id);
        let start = Cursor::new(id, marks.map(|(log, at)| (log.index, at)));
        let (now, request) = (self.node.now(), Request::Bind { topic, start });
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
