//! Applies a user's quota for topics.

use broker_access::Permit;
use broker_api::error::TopicError;
use model::TopicName;
use quota::{Holding, Quota, Shortage};

use super::Topics;

impl Topics {
    /// Checks that a client may create another topic. If its user has a quota, returns the topic's place in it, which must be
    /// held until the catalog has the topic.
    pub(crate) fn check_topic_quota(
        &self,
        name: &TopicName,
        permit: Permit<'_>,
    ) -> Result<Option<Holding>, TopicError> {
        let tenant = permit.tenant();
        let Some((user, limit)) = tenant.name().zip(tenant.limit(Quota::Topics)) else {
            return Ok(None);
        };
        let mut place = Holding::new(tenant.clone(), Quota::Topics);
        place.set(1, 0);
        // Read in this order, a concurrent creation is never missed.
        let in_flight = tenant.count(Quota::Topics);
        let catalog = self.node.catalog();
        match (in_flight + catalog.topics_created_by(user)) as u64 > limit
            && catalog.topic(name).is_none()
        {
            true => Err(TopicError::Quota(
                Shortage::Quota(Quota::Topics, limit).to_string(),
            )),
            false => Ok(Some(place)),
        }
    }
}
