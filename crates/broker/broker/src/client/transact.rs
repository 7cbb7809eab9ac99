//! The operation that runs a whole transaction in one request.

use broker_api::error::{GroupError, PublishError, TransactError};
use broker_api::{ConsumedInput, DeadLetterSources, TransactRequest, TransactResponse};
use groups::GroupName;
use model::Record;
use model::limits::TRANSACTION_MESSAGES_MAX;
use sorted::SortedMap;
use transactions::TransactionalId;

use super::Operation::{Read, Write};
use super::Resource::{Group, Topic};
use super::publish::check_timestamps;
use super::{Call, Client, call};

impl Client {
    /// Publishes messages and acknowledges or commits the input that they were made from, atomically. Needs the same
    /// rights as the equivalent non-transactional requests.
    pub fn transact(
        &self,
        mut request: TransactRequest,
    ) -> Call<'_, TransactResponse, TransactError> {
        call(self.authorize_login(), |services| async move {
            login::check_no_credential(&request.id).map_err(|_| transactions::InvalidId)?;
            let id = TransactionalId::of_request(self.caller().principal.user(), &request.id)?;
            if let Some(input) = &request.input {
                self.check_input(input)?;
            }
            check_contents(&request)?;

            let mut by_topic = SortedMap::<_, Vec<Record>>::new();
            for message in &request.messages {
                let records = by_topic.entry(message.topic.clone()).or_default();
                records.push(message.record.clone());
            }
            for (name, records) in &by_topic {
                self.check(Write, Topic(name))?;
                self.check_keys(name, records)?;
                self.check_failed_copies(name, &DeadLetterSources::among(records))
                    .await?;
            }

            let topics = async {
                if let Some(ConsumedInput::Commit { cursor, .. }) = &request.input {
                    self.check_cursor(cursor).await.map_err(GroupError::from)?;
                }
                let mut topics = Vec::with_capacity(by_topic.len());
                for (name, records) in &by_topic {
                    check_timestamps(services, name, records.iter().filter_map(|it| it.timestamp))?;
                    let topic = services
                        .topics
                        .topic_to_publish(name, self.creation_permit(name));
                    topics.push(topic.await.map_err(PublishError::from)?);
                }
                Ok::<_, TransactError>(topics)
            };
            let topics = topics.await;

            let user = self.caller().principal.user();
            for topic in topics.iter().flatten() {
                let own = (request.messages.iter_mut()).filter(|it| it.topic == topic.name);
                services
                    .publish
                    .stamp(topic, user, own.map(|it| &mut it.record));
            }

            let counts = Vec::from_iter(
                by_topic
                    .into_iter()
                    .map(|(name, records)| (name, records.len() as u64)),
            );
            let transacted = self
                .as_tenant(Box::pin(
                    services.transactions.transact(id, request, topics),
                ))
                .await?;

            for (name, count) in counts.iter().filter(|_| !transacted.is_repeat) {
                self.record_publish(services, name, None, *count);
            }
            Ok(transacted)
        })
    }

    fn check_input(&self, input: &ConsumedInput) -> Result<(), GroupError> {
        self.check(Read, Group(input.group()))?;
        let name = input.group().parse::<GroupName>();
        name.map(drop).map_err(|_| GroupError::InvalidName)
    }
}

fn check_contents(request: &TransactRequest) -> Result<(), TransactError> {
    let has_input = match &request.input {
        Some(ConsumedInput::Commit { from, cursor, .. }) => {
            let goes_back = |(index, to): &(_, _)| from.position(*index).is_some_and(|at| at > *to);
            if from.topic() != cursor.topic() || cursor.positions().iter().any(goes_back) {
                return Err(TransactError::CursorsOutOfOrder);
            }
            true
        }
        Some(ConsumedInput::Ack { leases, .. }) => !leases.is_empty(),
        None => false,
    };
    match request.messages.len() {
        0 if !has_input => Err(TransactError::Empty),
        0..=TRANSACTION_MESSAGES_MAX => Ok(()),
        _ => Err(TransactError::TooManyMessages),
    }
}
