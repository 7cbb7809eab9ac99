//! Applies the access rules for MQTT names to records that are published through other protocols.
//!
//! In a topic that stores MQTT messages, a record's key is its MQTT name (its topic name in MQTT).

use broker_api::error::{AccessDenied, PublishError};
use broker_publish::check::try_records;
use model::{Record, TopicName};
use wire::{Batch, Compression};

use super::Operation::Write;
use super::Resource::Topic;
use super::{Client, Operation};

impl Client {
    pub(super) fn check_keys<'a>(
        &self,
        topic: &TopicName,
        records: impl IntoIterator<Item = &'a Record>,
    ) -> Result<(), AccessDenied> {
        let Some(rights) = self.key_rights(topic)? else {
            return Ok(());
        };
        (records.into_iter()).try_for_each(|it| rights.check_write(it))
    }

    /// Checks that the caller may write each key of a batch. Decodes the batch only if its keys are MQTT names, and
    /// rules for such names apply to the caller.
    pub(super) async fn check_batch_keys(
        &self,
        topic: &TopicName,
        batch: &Batch,
    ) -> Result<(), PublishError> {
        let Some(rights) = self.key_rights(topic)? else {
            return Ok(());
        };
        let is_compressed = batch.header().compression != Compression::None;
        let batch = batch.clone();
        let check = move || try_records(&batch, &|it| Ok(rights.check_write(it)?));
        if !is_compressed {
            return check();
        }
        let node = &self.authorize(Write, Topic(topic))?.node;
        let checked = Box::pin(node.on_disk(move |_| check())).await;
        checked.map_err(|_| PublishError::stopping())?
    }

    /// Checks that the caller has a right on all keys of a topic. Used for operations whose keys are not known when
    /// they are authorized.
    pub(super) fn check_all_keys(
        &self,
        operation: Operation,
        topic: &TopicName,
    ) -> Result<(), AccessDenied> {
        self.check(operation, Topic(topic))?;
        let rights = self.key_rights(topic)?;
        rights.map_or(Ok(()), |it| it.check_all(operation))
    }
}
