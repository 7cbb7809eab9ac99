//! Publishes to MQTT names, and reads and deletes retained messages, for a client of another protocol. The client has
//! the same rights as it would have over MQTT, but no session.

use std::sync::Arc;

use broker_api::error::MqttError;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::{Delivered, Record, Timestamp, TopicName};
use mqtt::session::{Input, Publication};
use mqtt::{
    Filter, Message, MessageId, NameError, Qos, Refusal, RefusalReason, RetainedReplay,
    SharedMessage,
};

use super::MqttRetainedScope;
use crate::retained::IndexFreshness;
use crate::store::Publisher;
use crate::system::is_reserved;
use crate::{Mqtt, MqttCaller};

/// The client id in the records of these publishes.
const CLIENT: &[u8] = b"hark-http";
/// The second half of the [`MessageId`] of a request's first payload. The first half is the caller's idempotency key,
/// and later payloads count up from here.
const FIRST_ID: u64 = 1 << 63;

#[derive(Debug)]
pub struct MqttPublish {
    /// A record with the MQTT name as its key, and the MQTT properties as its headers.
    pub template: Record,
    pub payloads: Vec<Bytes>,
    pub qos: Qos,
    pub retain: bool,
    /// An optional idempotency key. A repeated request with the same id stores nothing twice.
    pub id: Option<u64>,
}

/// An MQTT message as a subscriber receives it, in the form of a record.
#[derive(Debug)]
pub struct MqttRecord {
    /// The topic that stores the message. `None` if the caller may not see that topic, or if no topic stores the
    /// message.
    pub topic: Option<TopicName>,
    pub delivered: Delivered,
    /// Keeps the payload counted against the memory for deliveries until this record is dropped.
    _memory: Arc<SharedMessage>,
}

#[derive(Debug)]
pub struct MqttRetainedDeletion {
    pub deleted: usize,
    /// The name after which the next page begins.
    pub next: Option<String>,
    /// The topics whose retained messages could not be read in time.
    pub unavailable: Vec<TopicName>,
}

impl Mqtt {
    /// Stores the messages in order. If the call fails, some of them may have been stored.
    pub fn publish_to_name(
        &self,
        caller: MqttCaller,
        publish: MqttPublish,
    ) -> BoxFuture<'_, Result<(), MqttError>> {
        Box::pin(async move {
            let template = Message::of(&publish.template, self.node.time());
            let template = template.ok_or_else(|| invalid(NameError::Disallowed))?;
            let mut round = Vec::new();
            for (payload, number) in publish.payloads.into_iter().zip(FIRST_ID..) {
                let message = Message {
                    payload,
                    qos: publish.qos,
                    retain: publish.retain,
                    ..template.clone()
                };
                round.push(publication(
                    message,
                    publish.id.map(|it| MessageId(it, number)),
                ));
            }
            self.store_for(&caller, &round).await.map_err(error_of)
        })
    }

    pub fn read_retained(
        &self,
        caller: MqttCaller,
        name: String,
    ) -> BoxFuture<'_, Result<MqttRecord, MqttError>> {
        Box::pin(async move {
            mqtt::check_name(&name).map_err(invalid)?;
            let filter = name.parse::<Filter>().map_err(invalid)?;
            let rights = self.rights_of(&caller, None).map_err(error_of)?;
            let routes = self.routes();
            (rights.check_subscription(&routes, &filter)).map_err(error_of)?;

            let topic = routes.topic_of(&name);
            if is_reserved(&name) && rights.may_read(topic, &name) {
                let sample = self.system_sample();
                let value = sample.values.iter().find(|it| *it.1.message.name == *name);
                let entry = Arc::clone(&value.ok_or(MqttError::NotRetained)?.1);
                return Ok(self.record_of(&caller, entry, true));
            }

            let replay = RetainedReplay {
                topic: topic.clone(),
                filter,
                after: None,
            };
            let tenant = self.access.tenant_of(&caller.principal);
            let found = self
                .replay(&rights, &tenant, replay, 1, IndexFreshness::Current)
                .await;
            let entry = match found.map_err(error_of)? {
                Input::Retained { entries, .. } => entries.into_iter().next(),
                _ => None,
            };
            Ok(self.record_of(&caller, entry.ok_or(MqttError::NotRetained)?, true))
        })
    }

    /// Deletes up to `max` of the matching retained messages that the caller may read. Publishes an empty retained
    /// message to each name, so that subscribers learn of the deletion. Deletes nothing unless the caller may write to
    /// all of those names.
    pub fn delete_retained(
        &self,
        caller: MqttCaller,
        filter: Filter,
        after: Option<String>,
        max: usize,
    ) -> BoxFuture<'_, Result<MqttRetainedDeletion, MqttError>> {
        Box::pin(async move {
            let rights = self.rights_of(&caller, None).map_err(error_of)?;
            (rights.check_subscription(&self.routes(), &filter)).map_err(error_of)?;
            let scope = MqttRetainedScope::Matching(filter);
            let list = self
                .list_retained(caller.clone(), scope, after, max)
                .await?;
            let mut round = Vec::new();
            for (_, retained) in list.messages {
                let message = Message {
                    name: retained.name.into(),
                    qos: Qos::AtLeastOnce,
                    retain: true,
                    ..Message::default()
                };
                round.push(publication(message, None));
            }
            self.store_for(&caller, &round).await.map_err(error_of)?;
            Ok(MqttRetainedDeletion {
                deleted: round.len(),
                next: list.next,
                unavailable: list.unavailable,
            })
        })
    }

    pub(super) fn record_of(
        &self,
        caller: &MqttCaller,
        entry: Arc<SharedMessage>,
        retain: bool,
    ) -> MqttRecord {
        let catalog = self.node.catalog();
        let topic = catalog.topic_by_id(entry.position.link);
        let is_visible = |name: &TopicName| {
            let topic = login::Resource::Topic(name);
            !(self.access).is_hidden(&caller.login, &caller.principal, topic)
        };
        let mut delivered = entry.to_delivered(retain);
        // The values under `$SYS` are never stored, so they have no timestamp.
        if entry.timestamp == Timestamp::default() {
            delivered.record.timestamp = Some(self.node.time());
        }
        MqttRecord {
            topic: topic.map(|it| catalog.public_name(it)).filter(is_visible),
            delivered,
            _memory: entry,
        }
    }

    async fn store_for(&self, caller: &MqttCaller, round: &[Publication]) -> Result<(), Refusal> {
        let publisher = Publisher {
            client: Bytes::from_static(CLIENT),
            user: caller.principal.user().map(Into::into),
            rights: self.rights_of(caller, None)?,
            tenant: self.access.tenant_of(&caller.principal),
            address: caller.address,
            stops_at_refusal: false,
            will: None,
            connection: None,
        };
        // Check the rights for all messages first, so that a denied request stores none of them.
        let routes = self.routes();
        for Publication { message, .. } in round {
            (publisher.rights).check_write(routes.topic_of(&message.name), &message.name)?;
        }
        self.store(&publisher, round).await?.into_iter().collect()
    }
}

pub(super) fn error_of(refusal: Refusal) -> MqttError {
    let text = refusal.to_string();
    match refusal.reason {
        RefusalReason::NotAuthorized => MqttError::Denied(text),
        RefusalReason::TooLarge => MqttError::TooLarge(text),
        RefusalReason::Quota => MqttError::Limit(text),
        RefusalReason::Unavailable => MqttError::Unavailable(text),
        _ => MqttError::Rejected(text),
    }
}

fn invalid(why: NameError) -> MqttError {
    MqttError::Rejected(why.to_string())
}

const fn publication(message: Message, id: Option<MessageId>) -> Publication {
    Publication {
        message,
        id,
        search_from: None,
    }
}
