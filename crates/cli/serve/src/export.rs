//! `hark export`: prints or republishes the messages in the data directory of a stopped node.
//!
//! It rescues data from directories that no cluster accepts any more: old copies, and those of removed or replaced
//! nodes.

mod present;

use std::path::PathBuf;
use std::sync::Arc;

use broker::{Delivered, StoredTopic, stored_topics};
use clap::Args;
use clap::builder::BoolishValueParser;
use http_api::{PublishLine, record_answer};
use model::TopicName;
use node::storage::open_stopped;
use pubsub::publish::publish_records;
use seglog::Store;
use terminal::context::{Context, Settings, block_on};
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Out, note};
use tokio::sync::mpsc;

use self::present::ExistingMessages;
use crate::exit_code::failure;
use crate::{ServeOptions, lock_directory, storage_keys};

const CHUNK_RECORDS: usize = 1000;
const CHUNKS_WAITING_MAX: usize = 8;

type Records = mpsc::Receiver<Outcome<Vec<model::Record>>>;

/// Options of `hark export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// The topics [default: all].
    topics: Vec<TopicName>,
    /// Data directory of the stopped node [default: ./hark-data].
    #[arg(long, env = "HARK_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// File with the keys that the records are encrypted with.
    #[arg(long, env = "HARK_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    encryption_key_file: Option<PathBuf>,
    /// Leave out messages that the cluster of `--server` has.
    #[arg(long, env = "HARK_EXPORT_MISSING", value_parser = BoolishValueParser::new())]
    missing: bool,
    /// Publish the messages to the cluster of `--server`, with their keys, headers and times, instead of
    /// printing them.
    #[arg(long, env = "HARK_EXPORT_PUBLISH", value_parser = BoolishValueParser::new())]
    publish: bool,
    /// Print only the messages, one per line, as `hark pub` reads them.
    #[arg(long, env = "HARK_EXPORT_TEXT", value_parser = BoolishValueParser::new(), conflicts_with = "publish")]
    text: bool,
}

pub fn run(args: ExportArgs, settings: &Settings, serve: ServeOptions) -> Outcome {
    block_on(Box::pin(export(args, settings, serve)))
}

async fn export(args: ExportArgs, settings: &Settings, serve: ServeOptions) -> Outcome {
    let data = args.data.clone().or(serve.data);
    let data = data.unwrap_or_else(|| PathBuf::from("hark-data"));
    if !data.join("hark.db").is_file() {
        let why = format!(
            "{} is not the data directory of a node: name one with --data",
            data.display()
        );
        return Err(Failure::not_found(why));
    }
    let keys = args.encryption_key_file.clone();
    let keys = keys.or(serve.encryption_key_file);
    // The lock keeps nodes out of the directory until the export ends.
    let disk = lock_directory(&data)?;
    let keys = storage_keys(keys)?;
    let store = open_stopped(&data, disk, keys).map_err(failure)?;
    let topics = stored_topics(&data).map_err(|error| Failure::failed(error.to_string()))?;
    let topics = select_topics(topics, &args.topics)?;
    let client = settings.client()?;
    let mut out = Out::new(settings.format)?;
    let mut is_any = false;
    // Topics with the same name are adjacent in the list.
    for topics in topics.chunk_by(|a, b| a.name() == b.name()) {
        let Some(name) = topics.first().map(|topic| topic.name().clone()) else {
            continue;
        };
        let mut present = match args.missing {
            true => ExistingMessages::ask(&client, &name).await?,
            false => ExistingMessages::default(),
        };
        if args.publish {
            let (sender, records) = mpsc::channel(CHUNKS_WAITING_MAX);
            let (store, topics) = (Arc::clone(&store), topics.to_vec());
            // Not joined: the thread exits when the receiver is dropped.
            std::thread::spawn(move || send_chunks(&*store, &topics, &mut present, &sender));
            if let Some(records) = unless_empty(records).await {
                is_any = true;
                let client = client.clone();
                let context = Context {
                    client,
                    ..settings.context()?
                };
                Box::pin(publish_records(name, context, records)).await?;
            }
            continue;
        }
        read(&*store, topics, &mut present, |delivered| {
            print(&mut out, &name, &delivered, args.text)
        })?;
    }
    if args.publish && !is_any {
        note("hark: there is nothing to publish");
    }
    out.flush()?;
    store.close();
    Ok(())
}

/// Waits for the first chunk. Returns a channel with all chunks, or `None` if there are none.
async fn unless_empty(mut records: Records) -> Option<Records> {
    let mut next = Some(records.recv().await?);
    let (sender, same) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(chunk) = next {
            if sender.send(chunk).await.is_err() {
                break;
            }
            next = records.recv().await;
        }
    });
    Some(same)
}

fn select_topics(all: Vec<StoredTopic>, names: &[TopicName]) -> Outcome<Vec<StoredTopic>> {
    let is_there = |name: &&TopicName| all.iter().any(|topic| topic.name() == *name);
    if let Some(unknown) = names.iter().find(|name| !is_there(name)) {
        let why = format!("the data directory has nothing of a topic '{unknown}'");
        return Err(Failure::not_found(why));
    }
    let is_chosen = |topic: &StoredTopic| names.is_empty() || names.contains(topic.name());
    Ok(all.into_iter().filter(is_chosen).collect())
}

/// Passes each record that the cluster lacks to `take`, and warns about unreadable partitions.
fn read(
    store: &dyn Store,
    topics: &[StoredTopic],
    present: &mut ExistingMessages,
    mut take: impl FnMut(Delivered) -> Outcome,
) -> Outcome {
    for topic in topics {
        let unreadable = topic.read(store, |delivered| match present.take(&delivered) {
            true => Ok(()),
            false => take(delivered),
        })?;
        for missing in unreadable {
            let (index, from) = (missing.partition.index, missing.from);
            let what = match missing.cause {
                broker::Omission::Failed(why) => {
                    format!("messages from offset {from} on cannot be read: {why}")
                }
                broker::Omission::OpenTransaction => format!(
                    "the transaction that began at offset {from} was still open, so its own messages are left out"
                ),
            };
            note(&format!(
                "hark: {}, partition {index}: {what}",
                topic.name()
            ));
        }
    }
    Ok(())
}

fn send_chunks(
    store: &dyn Store,
    topics: &[StoredTopic],
    present: &mut ExistingMessages,
    to: &mpsc::Sender<Outcome<Vec<model::Record>>>,
) {
    let mut chunk = Vec::new();
    let mut is_taken = true;
    let given = read(store, topics, present, |delivered| {
        chunk.push(delivered.record);
        if chunk.len() == CHUNK_RECORDS {
            is_taken = to.blocking_send(Ok(std::mem::take(&mut chunk))).is_ok();
        }
        match is_taken {
            true => Ok(()),
            // The publisher has stopped, and reports the cause itself.
            false => Err(Failure::new(Exit::Ok, "")),
        }
    });
    let rest = match given {
        Ok(()) if chunk.is_empty() => return,
        Ok(()) => Ok(chunk),
        Err(failure) => Err(failure),
    };
    let _ = to.blocking_send(rest);
}

fn print(out: &mut Out, topic: &TopicName, delivered: &Delivered, is_text: bool) -> Outcome {
    if is_text {
        let message = delivered.record.value.as_deref().unwrap_or_default();
        out.content(message)?;
        return out.bytes(b"\n");
    }
    let record = record_answer(delivered);
    out.json(&PublishLine {
        topic: Some(topic.as_str().into()),
        message: record.message,
        key: record.key,
        headers: record.headers,
        timestamp: Some(record.timestamp),
        message_encoding: record.message_encoding,
        key_encoding: record.key_encoding,
        ..PublishLine::default()
    })
}
