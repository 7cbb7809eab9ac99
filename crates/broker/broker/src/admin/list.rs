//! Lists topics page by page. Only the leaders of the topics on the page are queried.

use std::time::Duration;

use broker_api::{ListPage, TopicDescription, TopicFilter, TopicHealth, name_matcher};
use futures_util::{StreamExt as _, stream};
use model::TopicName;
use tasks::ConcurrentStreamExt as _;
use tokio::time::timeout;

use super::Admin;

/// The timeout of a catalog refresh. If the refresh takes longer, as during an election, the page is served from the
/// local catalog.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(150);
const CONCURRENT_TOPICS_MAX: usize = 64;

impl Admin {
    pub(crate) async fn topic_page(
        &self,
        filter: &TopicFilter,
        is_visible: impl Fn(&TopicName) -> bool,
    ) -> ListPage<TopicDescription> {
        if self.node.cluster.has_majority() {
            let _ = timeout(REFRESH_TIMEOUT, self.topics.refresh()).await;
        }
        let matches = name_matcher(filter.names.contains.as_deref());
        let mut topics = self.topics.all();
        let health = self.health_check();
        topics.retain(|topic| {
            matches(topic.name.as_str())
                && filter.mode.is_none_or(|mode| topic.mode() == mode)
                && (!filter.only_degraded || health.of(topic.id) != TopicHealth::Ok)
                && is_visible(&topic.name)
        });
        let mut page = filter.names.page(topics, |topic| topic.name.as_str());
        let topics = stream::iter(std::mem::take(&mut page.entries));
        let described = topics.map(|topic| self.detailed(topic, &health));
        let described = described.run_in_order(CONCURRENT_TOPICS_MAX);
        page.with_entries(described.collect().await)
    }
}
