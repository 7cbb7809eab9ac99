//! `hark export`: prints or republishes the messages in the data directory of a stopped node.
//!
//! It rescues messages from data directories that no cluster accepts any more: an outdated copy of a node's directory,
//! or the directory of a removed or replaced node.

use std::path::PathBuf;
use std::sync::Arc;

use backup_records::export::{print_all, send_chunks};
use broker::{StoredTopic, stored_topics};
use clap::Args;
use clap::builder::BoolishValueParser;
use model::TopicName;
use node::storage::open_stopped;
use pubsub::publish::publish_records;
use pubsub_records::existing::ExistingMessages;
use terminal::context::{Context, block_on};
use terminal::exit::{Failure, Outcome};
use terminal::output::{Out, note};
use tokio::sync::mpsc;
use user_input::settings::Settings;

use crate::exit_code::failure;
use crate::plan::{KeyVariables, node_keys};
use crate::{ServeOptions, lock_directory};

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
    let given = ServeOptions {
        data: args.data.clone(),
        encryption_key_file: args.encryption_key_file.clone(),
        ..ServeOptions::default()
    };
    let options = given.over(serve).with_invitation()?;
    let data = options.data_directory();
    if !data.join("hark.db").is_file() {
        let why = format!(
            "{} is not the data directory of a node: name one with --data",
            data.display()
        );
        return Err(Failure::not_found(why));
    }

    // The lock keeps nodes out of the directory until the export ends.
    let disk = lock_directory(&data)?;
    let keys = node_keys(&options, KeyVariables::in_environment())?;
    let store = open_stopped(&data, disk, keys).map_err(failure)?;
    let topics = stored_topics(&data).map_err(|error| Failure::failed(error.to_string()))?;
    let topics = select_topics(topics, &args.topics)?;

    let client = settings.client()?;
    let mut out = Out::new(settings.format)?;
    let mut has_published = false;
    // Several stored topics can have the same name, such as a topic from before and after a change of mode. The list is
    // sorted by name, so they are adjacent.
    for topics in topics.chunk_by(|a, b| a.name() == b.name()) {
        let Some(name) = topics.first().map(|topic| topic.name().clone()) else {
            continue;
        };
        let mut present = if args.missing {
            ExistingMessages::ask(&client, &name).await?
        } else {
            ExistingMessages::default()
        };

        if args.publish {
            let (sender, records) = mpsc::channel(CHUNKS_WAITING_MAX);
            let store = Arc::clone(&store);
            let topics = topics.to_vec();
            // Not joined: the thread exits when the receiver is dropped.
            std::thread::spawn(move || send_chunks(&*store, &topics, &mut present, &sender));
            if let Some(records) = unless_empty(records).await {
                has_published = true;
                let client = client.clone();
                let context = Context {
                    client,
                    ..settings.context()?
                };
                Box::pin(publish_records(name, context, records)).await?;
            }
            continue;
        }
        print_all(&*store, topics, &mut present, &mut out, args.text)?;
    }

    if args.publish && !has_published {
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
        let why = format!(
            "the data directory has nothing of a topic '{unknown}'; name no topic to export all"
        );
        return Err(Failure::not_found(why));
    }
    let is_chosen = |topic: &StoredTopic| names.is_empty() || names.contains(topic.name());
    Ok(all.into_iter().filter(is_chosen).collect())
}
