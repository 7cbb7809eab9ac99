//! `hark pub --if-version`: publishes the messages of one key, all or none, if the key has not changed.

use std::time::Duration;

use hark_client::{Backoff, BulkReceipt, Message, Request};
use model::limits::BATCH_BYTES_MAX;
use model::{Record, TopicName};
use pubsub_records::publish::input;
use pubsub_records::sealing::SealingKeys;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::text::counted;
use wire::Condition;

use super::{PublishArgs, failure, line_options, open, record_of, sealer, single_message};

const RETRY_FOR_DEFAULT: Duration = Duration::from_secs(60);

pub(super) async fn run(
    topic: &TopicName,
    condition: Condition,
    args: &PublishArgs,
    sealing: Option<SealingKeys>,
    mut context: Context,
) -> Outcome {
    let mut records = match single_message(args)? {
        Some(message) => vec![record_of(message, args)],
        None => read_lines(args).await?,
    };
    records.iter_mut().for_each(sealer(sealing.as_ref())?);

    // The id of the first message stands for all of them.
    let mut records = records.into_iter();
    let first = records.next().map(|it| args.message_of(it, None));
    let messages = first.into_iter().chain(records.map(Message::from));
    let request = Request::publish_if(topic.as_str(), &condition.to_string(), messages);
    let request = request.map_err(|error| failure(topic, error))?;
    let request = request.query_opt("acks", args.acks.as_ref().map(|it| &it.0));

    // Fail at once if no server is there, as a publish without a condition does.
    context.client.overview().await?;
    let backoff = Backoff::lasting(args.retry_for.map_or(RETRY_FOR_DEFAULT, |it| it.0));
    let receipt: BulkReceipt = context.client.call_with(&request, backoff).await?;

    let line = format!(
        "{}published {} to {topic}, version {}",
        args.already(receipt.duplicates.is_some()),
        counted(receipt.count, "message"),
        receipt.version.as_deref().unwrap_or_default()
    );
    context.out.show_line(&receipt, &line)
}

async fn read_lines(args: &PublishArgs) -> Outcome<Vec<Record>> {
    let mut chunks = input::read(open(args.file.as_deref())?, line_options(args)?);
    let mut records = Vec::new();
    let mut bytes = 0;
    while let Some(chunk) = chunks.recv().await {
        let chunk = chunk?;
        bytes += chunk.records.iter().map(Record::size).sum::<usize>();
        if bytes > BATCH_BYTES_MAX {
            return Err(Failure::refused(
                "the lines are too large to share a condition, because they must fit in one batch",
            ));
        }
        records.extend(chunk.records);
    }
    Ok(records)
}
