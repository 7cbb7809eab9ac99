//! `hark pub`: publishes one message, a file as one message, or the lines or CSV rows of standard input.
//!
//! Publishing is idempotent. Every batch carries a producer id and a sequence number, and is retried until the node
//! responds. The node drops duplicates and appends in sequence order, so lines with the same key keep their order.
//!
//! ```text
//! input (a thread) ─► batcher: a batch for each partition ─► sender ─► node ─► progress
//! ```

mod args;
mod conditional;
mod delayed;
mod mqtt;

use std::fs::File;
use std::io::{IsTerminal as _, Read as _, stderr, stdin};
use std::os::fd::AsFd as _;
use std::path::Path;

use bytes::Bytes;
use model::limits::BATCH_BYTES_MAX;
use model::{Header, Record, TopicName};
use pubsub_records::publish::chunk::Chunk;
use pubsub_records::publish::{LineOptions, failure, input, sender};
use pubsub_records::sealing::SealingKeys;
use terminal::context::{Context, block_on};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use terminal::text::quoted;
use tokio::sync::mpsc::{self, Receiver};
use user_input::prompt::prompt;

pub use self::args::PublishArgs;
use crate::mqtt_names::{invalid, is_mqtt};

pub fn run(args: PublishArgs, context: Context) -> Outcome {
    block_on(Box::pin(publish(args, context)))
}

async fn publish(args: PublishArgs, context: Context) -> Outcome {
    args.check_csv()?;
    let sealing = SealingKeys::new(&args.seal)?;

    let topic = match &args.topic {
        Some(name) if (args.mqtt || is_mqtt(name)) && args.if_version.is_some() => {
            return Err(Failure::usage(
                "--if-version needs a topic, not an MQTT name",
            ));
        }
        Some(name) if args.mqtt || is_mqtt(name) => {
            return Box::pin(mqtt::run(name, &args, sealing, context)).await;
        }
        None if args.mqtt => {
            return Err(Failure::usage(
                "the MQTT name is missing; give it: hark pub --mqtt NAME [MESSAGE]",
            ));
        }
        _ if args.retain || args.qos.is_some() => {
            return Err(Failure::usage(
                "--retain and --qos need an MQTT name, such as plant/1/temp; add --mqtt for one without a '/'",
            ));
        }
        Some(topic) => topic.parse().map_err(|why| invalid(topic, why))?,
        None if stdin().is_terminal() => crate::topic_prompt::prompt_topic(&context.client).await?,
        None => {
            return Err(Failure::usage(
                "the topic is missing; name it: hark pub TOPIC [MESSAGE]",
            ));
        }
    };

    if let Some(condition) = args.if_version {
        return Box::pin(conditional::run(&topic, condition, &args, sealing, context)).await;
    }
    match single_message(&args)? {
        Some(message) => publish_one(&topic, message, &args, sealing, context).await,
        None if args.id.is_some() => Err(Failure::usage(
            "--id names one message; for lines of standard input use --id-field, and for all of it --file -",
        )),
        None => {
            let line_options = line_options(&args)?;
            let lines = input::read(open(args.file.as_deref())?, line_options);
            match delayed::schedule_of(&args) {
                Some(when) => {
                    delayed::lines(&topic, lines, &args, &when, sealing.as_ref(), context).await
                }
                None => {
                    let options = args.send_options(topic, &context.client, sealing);
                    sender::run(options, context, lines).await
                }
            }
        }
    }
}

/// Publishes records from a channel in the same way as input lines. Records keep their timestamps.
pub async fn publish_records(
    topic: TopicName,
    context: Context,
    mut records: Receiver<Outcome<Vec<Record>>>,
) -> Outcome {
    let (sender, chunks) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(next) = records.recv().await
            && sender.send(next.map(Chunk::from)).await.is_ok()
        {}
    });
    let options = PublishArgs::default().send_options(topic, &context.client, None);
    sender::run(options, context, chunks).await
}

/// Returns the single message to publish, or `None` if each line or CSV row of the input is a message.
fn single_message(args: &PublishArgs) -> Outcome<Option<Bytes>> {
    Ok(match (&args.file, &args.message) {
        (None, _) if args.csv && stdin().is_terminal() => {
            note(
                "hark: reading rows from the keyboard until Ctrl-D; to publish a file, add --file FILE",
            );
            None
        }
        _ if args.csv => None,
        (Some(path), _) => {
            let message = read_whole(path)?;
            warn_if_csv(path);
            Some(message)
        }
        (None, None) if stdin().is_terminal() => Some(prompt("Message:")?.into()),
        (None, given) => given
            .clone()
            .inspect(|it| warn_if_file(it))
            .map(Bytes::from),
    })
}

fn warn_if_file(message: &str) {
    // Users of curl may write `@FILE`, so the name is checked without that prefix.
    let name = message.strip_prefix('@').unwrap_or(message);
    let path = Path::new(name);
    if name == "-" || path.extension().is_some() && path.is_file() {
        let file = quoted(name);
        note(&format!(
            "hark: warning: the message is the name {file}, not that file; add --file {file} for its contents, and --csv for its rows"
        ));
    }
}

fn warn_if_csv(path: &Path) {
    let extension = path.extension().unwrap_or_default();
    if extension.eq_ignore_ascii_case("csv") || extension.eq_ignore_ascii_case("tsv") {
        note("hark: the whole file is one message; add --csv for a message for each row");
    }
}

/// Opens a file, or standard input if there is none or its name is `-`.
fn open(path: Option<&Path>) -> Outcome<File> {
    match path.filter(|path| *path != "-") {
        None => {
            (stdin().as_fd().try_clone_to_owned().map(File::from)).while_doing("read the input")
        }
        Some(path) => File::open(path).while_doing(format_args!("read {}", path.display())),
    }
}

fn read_whole(path: &Path) -> Outcome<Bytes> {
    let doing = || format!("read {}", path.display());
    let input = open(Some(path))?;
    let mut message = Vec::new();
    let most = BATCH_BYTES_MAX as u64 + 1;
    let length = input.take(most).read_to_end(&mut message);
    if length.while_doing(doing())? > BATCH_BYTES_MAX {
        let why = format!(
            "{} has more than {BATCH_BYTES_MAX} bytes, the most that a message can have (the limit is fixed)",
            path.display()
        );
        return Err(Failure::refused(why));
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

    let mut record = record_of(message, args);
    if let Some(when) = delayed::schedule_of(args) {
        return delayed::one(topic, record, args, &when, sealing.as_ref(), context).await;
    }

    let in_field = args.fields().apply(&mut record).map_err(Failure::refused)?;
    let message = args.message_of(record, in_field);
    let producer = args
        .producer(topic, &context.client, sealing.as_ref())
        .connect()
        .await
        .map_err(|error| failure(topic, error))?;
    let receipt = producer
        .send(message)
        .await
        .map_err(|error| failure(topic, error))?;

    let line = format!(
        "{}published to {}, partition {}, offset {}",
        args.already(receipt.duplicate),
        receipt.topic,
        receipt.partition,
        receipt.offset
    );
    context.out.show_line(&receipt, &line)
}

fn record_of(message: Bytes, args: &PublishArgs) -> Record {
    Record {
        key: args.key.clone().map(Bytes::from),
        value: Some(message),
        headers: headers(args),
        timestamp: None,
    }
}

/// Returns a function that seals a record, for a request that bypasses the producer.
fn sealer(sealing: Option<&SealingKeys>) -> Outcome<impl FnMut(&mut Record)> {
    let key = sealing.map(|it| it.recipients().batch_key()).transpose();
    let mut key = key.map_err(|error| Failure::failed(error.to_string()))?;
    Ok(move |record: &mut Record| {
        if let Some((key, value)) = key.as_mut().zip(record.value.as_mut()) {
            *value = key.seal(record.key.as_deref(), value).into();
        }
    })
}

fn line_options(args: &PublishArgs) -> Outcome<LineOptions> {
    let key_separator = args.key_separator.as_ref();
    let key_separator = key_separator.map(|text| text.replace("\\t", "\t"));
    if key_separator.as_ref().is_some_and(String::is_empty) {
        return Err(Failure::usage("--key-separator must not be empty"));
    }
    Ok(LineOptions {
        key: args.key.clone().map(Bytes::from),
        key_separator: key_separator.map(String::into_bytes),
        headers: headers(args),
        is_raw: args.raw,
        is_csv: args.csv,
        shows_header: stderr().is_terminal(),
        csv_separator: args.csv_separator,
        fields: args.fields(),
    })
}

fn headers(args: &PublishArgs) -> Vec<Header> {
    let header = |(name, value): &(String, String)| Header {
        name: Bytes::from(name.clone()),
        value: Some(Bytes::from(value.clone())),
    };
    args.header.iter().map(header).collect()
}
