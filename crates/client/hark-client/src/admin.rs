//! Topic administration, and the statistics of the cluster.

use std::time::Duration;

use http_api::{DeletedAnswer, EmptiedAnswer, TopicsAnswer};
use serde::de::DeserializeOwned;

use crate::error::topic_name;
use crate::{
    Backoff, Client, ClusterStats, Error, NewTopic, Request, TopicDescription, TopicProgress,
    TopicSummary, TopicUpdate,
};

/// The time for which admin requests are retried. It is long enough for the election of a new controller.
const RETRY_FOR: Duration = Duration::from_secs(30);

impl Client {
    /// Creates a topic. Options that are `None` get the node's defaults.
    pub async fn create_topic(&self, topic: &NewTopic) -> Result<TopicDescription, Error> {
        self.administer(Request::post(&["admin", "topics"]).json(topic))
            .await
    }

    /// Returns a topic's settings, and the leader and offsets of each partition.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicDescription, Error> {
        self.administer(topic_request(Request::get, name)?).await
    }

    /// Lists the topics that the user may see, sorted by name.
    pub async fn list_topics(&self) -> Result<Vec<TopicSummary>, Error> {
        let response: TopicsAnswer = self.administer(Request::get(&["admin", "topics"])).await?;
        Ok(response.topics)
    }

    /// Changes a topic's settings. `None` keeps a setting, and `Some(None)` restores its default.
    pub async fn configure_topic(
        &self,
        name: &str,
        update: &TopicUpdate,
    ) -> Result<TopicDescription, Error> {
        self.administer(topic_request(Request::patch, name)?.json(update))
            .await
    }

    /// Deletes a topic and all its messages.
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let request = topic_request(Request::delete, name)?;
        self.administer::<DeletedAnswer>(request).await.map(drop)
    }

    /// Deletes all messages of a topic, and returns the number of deleted messages.
    pub async fn empty_topic(&self, name: &str) -> Result<u64, Error> {
        let request = Request::post(&["admin", "topics", topic_name(name)?.as_str(), "empty"]);
        Ok(self.administer::<EmptiedAnswer>(request).await?.records)
    }

    /// Returns how many of a topic's records each node is missing, and the progress of the topic's latest change of
    /// mode.
    pub async fn topic_progress(&self, name: &str) -> Result<TopicProgress, Error> {
        let request = Request::get(&["admin", "topics", topic_name(name)?.as_str(), "progress"]);
        self.administer(request).await
    }

    /// Returns the counters of every node, and each node's view of the others.
    pub async fn cluster_stats(&self) -> Result<ClusterStats, Error> {
        self.administer(Request::get(&["admin", "stats"])).await
    }

    pub(crate) async fn administer<T: DeserializeOwned>(
        &self,
        request: Request,
    ) -> Result<T, Error> {
        let backoff = Backoff::lasting(RETRY_FOR);
        Ok(self.call_with(&request, backoff).await?)
    }
}

fn topic_request(method: fn(&[&str]) -> Request, name: &str) -> Result<Request, Error> {
    Ok(method(&["admin", "topics", topic_name(name)?.as_str()]))
}
