//! `hark pub`: publishes one message, a file as one message, or the lines of standard input.
//!
//! Publishing is idempotent. Every batch carries a producer id and a sequence number, and is retried until the node
//! responds. The node drops duplicates and appends in sequence order, so lines with the same key keep their order.
//!
//! ```text
//! input (a thread) ─► batcher: a batch for each partition ─► sender ─► node ─► progress
//! ```

mod delayed;
mod id_field;
mod input;
mod json;
mod lines;
mod progress;
mod sender;

use std::fs::File;
use std::io::{IsTerminal as _, Read, stdin};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::{Acks, Client, Error, Message, ProducerBuilder, Receipt};
use http_api::DeliverAt;
use model::limits::BATCH_BYTES_MAX;
use model::{Header, Record, TopicName};
use terminal::advice;
use terminal::context::{Context, block_on};
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output::{Table, note_producer};
use terminal::prompt::{prompt, prompt_topic};

use terminal::units::Span;
use tokio::sync::mpsc::Receiver;

use crate::sealing::SealingKeys;

/// Options of `hark pub`.
#[derive(Debug, Default, Args)]
pub struct PublishArgs {
    /// The topic; without it, the command asks for one.
    topic: Option<TopicName>,
    /// The message; without it, each line of standard input is a message. Of JSON over several
    /// lines, each element of an array and each other value is one.
    #[arg(allow_negative_numbers = true)]
    message: Option<String>,
    /// Publish this whole file as one message, byte for byte; `-` is standard input.
    #[arg(
        long,
        short,
        env = "HARK_PUB_FILE",
        value_name = "FILE",
        conflicts_with_all = ["message", "key_separator"]
    )]
    file: Option<PathBuf>,
    /// Key of the message, or of all lines.
    #[arg(long, short, env = "HARK_PUB_KEY", conflicts_with = "key_separator")]
    key: Option<String>,
    /// Separator between key and message in each line of standard input (`\t` for a tab).
    #[arg(long, env = "HARK_PUB_KEY_SEPARATOR", value_name = "TEXT")]
    key_separator: Option<String>,
    /// Id of the message: a repeat within five minutes gets the first receipt, and is not stored.
    #[arg(long, env = "HARK_PUB_ID", conflicts_with_all = ["id_field", "seal"])]
    id: Option<String>,
    /// Take the id of each message from this field of its JSON object.
    #[arg(
        long,
        env = "HARK_PUB_ID_FIELD",
        value_name = "NAME",
        conflicts_with = "seal"
    )]
    id_field: Option<String>,
    /// Deliver the messages after this delay, such as `10m`; see `hark topic scheduled`.
    #[arg(long, env = "HARK_PUB_DELAY", value_name = "DURATION", conflicts_with_all = ["at", "acks_file"])]
    delay: Option<Span>,
    /// Deliver the messages at this time: `2027-01-31T12:00:00Z`, or milliseconds since 1970.
    #[arg(
        long,
        env = "HARK_PUB_AT",
        value_name = "TIME",
        conflicts_with = "acks_file"
    )]
    at: Option<DeliverAt>,
    /// Publish the lines of any input, and keep their bytes. Otherwise a byte order mark at the
    /// start and carriage returns at line ends are removed, and UTF-16 becomes UTF-8.
    #[arg(long, env = "HARK_PUB_RAW", value_parser = BoolishValueParser::new())]
    raw: bool,
    /// A header, as NAME=VALUE; can be repeated.
    #[arg(long, short = 'H', env = "HARK_PUB_HEADER", value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Partition [default: chosen by key; without a key, spread].
    #[arg(long, short, env = "HARK_PUB_PARTITION", value_name = "N")]
    partition: Option<u32>,
    /// Encrypt the messages for this public key, or for the keys in this file (see `hark key new`);
    /// can be repeated. Keys of messages and headers stay readable.
    #[arg(long, env = "HARK_SEAL", value_name = "KEY", hide_env_values = true)]
    seal: Vec<String>,
    /// Nodes that must store a message before it is acknowledged: `all` in-sync copies, only
    /// the node that accepts it (`1` or `local`), or N nodes (`copies=N`, gossip topics only)
    /// [default: all; for gossip topics local].
    #[arg(long, env = "HARK_PUB_ACKS", value_name = "ACKS")]
    acks: Option<Acks>,
    /// Retry period when no server responds; retries never publish a message twice [default:
    /// 60s; a server that is not there at the start is not waited for].
    #[arg(long, env = "HARK_PUB_RETRY_FOR", value_name = "DURATION")]
    retry_for: Option<Span>,
    /// Append `FIRST LAST` to this file for each acknowledged range of input lines, counted from 1. After a failure, the
    /// ranges can have gaps.
    #[arg(long, env = "HARK_PUB_ACKS_FILE", value_name = "FILE")]
    acks_file: Option<PathBuf>,
}

impl PublishArgs {
    fn producer(
        &self,
        topic: &TopicName,
        client: &Client,
        sealing: Option<&SealingKeys>,
    ) -> ProducerBuilder {
        let mut producer = client.producer(topic.as_str()).on_notice(note_producer);
        if let Some(acks) = &self.acks {
            producer = producer.acks(acks.clone());
        }
        if let Some(partition) = self.partition {
            producer = producer.partition(partition);
        }
        if let Some(Span(time)) = self.retry_for {
            producer = producer.retry_for(time);
        }
        match sealing {
            Some(sealing) => producer.seal_for(sealing.recipients()),
            None => producer,
        }
    }
}

/// The options that turn input lines into records.
#[derive(Debug, Clone)]
struct LineOptions {
    key: Option<Bytes>,
    key_separator: Option<Vec<u8>>,
    headers: Vec<Header>,
    /// Disables the detection of JSON and the conversion of encodings and line ends.
    is_raw: bool,
}

pub fn run(args: PublishArgs, context: Context) -> Outcome {
    block_on(Box::pin(publish(args, context)))
}

async fn publish(args: PublishArgs, context: Context) -> Outcome {
    let sealing = SealingKeys::new(&args.seal)?;
    let at_terminal = stdin().is_terminal();
    let topic = match &args.topic {
        Some(topic) => topic.clone(),
        None if at_terminal => prompt_topic()?,
        None => return Err(Failure::usage("name the topic: hark pub TOPIC [MESSAGE]")),
    };
    let message = match (&args.file, &args.message) {
        (Some(path), _) => Some(read_whole(path)?),
        (None, None) if at_terminal => Some(prompt("Message:")?.into()),
        (None, given) => given.clone().map(Bytes::from),
    };
    match message {
        Some(message) => publish_one(&topic, message, &args, sealing, context).await,
        None if args.id.is_some() => Err(Failure::usage(
            "--id names one message; for lines of standard input use --id-field, and for all of it --file -",
        )),
        None => {
            let line_options = line_options(&args)?;
            let lines = input::read(stdin(), line_options);
            match delayed::schedule_of(&args) {
                Some(when) => {
                    delayed::lines(&topic, lines, (&args, &when), sealing.as_ref(), context).await
                }
                None => sender::run(topic, &args, sealing, context, lines).await,
            }
        }
    }
}

/// Publishes records from a channel in the same way as input lines. Records keep their timestamps.
pub async fn publish_records(
    topic: TopicName,
    context: Context,
    records: Receiver<Outcome<Vec<Record>>>,
) -> Outcome {
    sender::run(topic, &PublishArgs::default(), None, context, records).await
}

fn read_whole(path: &Path) -> Outcome<Bytes> {
    let doing = || format!("read {}", path.display());
    let input: Box<dyn Read> = match path.as_os_str() == "-" {
        true => Box::new(stdin()),
        false => Box::new(File::open(path).while_doing(doing())?),
    };
    let mut message = Vec::new();
    let most = BATCH_BYTES_MAX as u64 + 1;
    let length = input.take(most).read_to_end(&mut message);
    if length.while_doing(doing())? > BATCH_BYTES_MAX {
        let why = format!(
            "{} has more than {BATCH_BYTES_MAX} bytes, the most that a message can have (the limit is fixed)",
            path.display()
        );
        return Err(Failure::new(Exit::Refused, why));
    }
    Ok(message.into())
}

async fn publish_one(
    topic: &TopicName,
    message: Bytes,
    args: &PublishArgs,
    sealing: Option<SealingKeys>,
    mut context: Context,
) -> Outcome {
    if args.key_separator.is_some() {
        return Err(Failure::usage(
            "--key-separator is for lines of standard input; use --key",
        ));
    }
    let record = Record {
        key: args.key.clone().map(Bytes::from),
        value: Some(message),
        headers: headers(args),
        timestamp: None,
    };
    if let Some(when) = delayed::schedule_of(args) {
        return delayed::one(topic, record, (args, &when), sealing.as_ref(), context).await;
    }
    let in_field = args
        .id_field
        .as_ref()
        .map(|name| id_field::id_in(&record, name));
    let in_field = in_field
        .transpose()
        .map_err(|why| Failure::new(Exit::Refused, why))?;
    let message = match in_field.or_else(|| args.id.clone()) {
        Some(id) => Message::from(record).id(id),
        None => Message::from(record),
    };
    let producer = args.producer(topic, &context.client, sealing.as_ref());
    let producer = producer.connect().await.map_err(|it| failure(topic, it))?;
    let receipt = producer
        .send(message)
        .await
        .map_err(|it| failure(topic, it))?;
    // Without an id, a duplicate is only this command's own retry.
    let is_repeat = receipt.duplicate && (args.id.is_some() || args.id_field.is_some());
    context
        .out
        .show(&receipt, || receipt_line(&receipt, is_repeat))?;
    context.out.flush()
}

fn failure(topic: &TopicName, error: Error) -> Failure {
    match error {
        Error::Call(error) => error.into(),
        Error::DeliveryError(error) => error.into(),
        Error::InvalidMessage(error) => {
            Failure::new(Exit::Refused, advice::unfit(topic.as_str(), &error))
        }
        other => Failure::failed(other.to_string()),
    }
}

fn receipt_line(receipt: &Receipt, is_repeat: bool) -> Table {
    let mut table = Table::default();
    table.row([format!(
        "{}published to {}, partition {}, offset {}",
        if is_repeat { "already " } else { "" },
        receipt.topic,
        receipt.partition,
        receipt.offset
    )]);
    table
}

fn line_options(args: &PublishArgs) -> Outcome<LineOptions> {
    let key_separator = args
        .key_separator
        .as_ref()
        .map(|text| text.replace("\\t", "\t"));
    if key_separator.as_ref().is_some_and(String::is_empty) {
        return Err(Failure::usage("--key-separator must not be empty"));
    }
    Ok(LineOptions {
        key: args.key.clone().map(Bytes::from),
        key_separator: key_separator.map(String::into_bytes),
        headers: headers(args),
        is_raw: args.raw,
    })
}

fn headers(args: &PublishArgs) -> Vec<Header> {
    let header = |(name, value): &(String, String)| Header {
        name: Bytes::from(name.clone()),
        value: Some(Bytes::from(value.clone())),
    };
    args.header.iter().map(header).collect()
}

fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
