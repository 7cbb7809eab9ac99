//! The options of `hark pub`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::{Acks, Client, Message, ProducerBuilder};
use http_api::DeliverAt;
use model::{Record, TopicName};
use pubsub_records::publish::csv;
use pubsub_records::publish::fields::FieldNames;
use pubsub_records::publish::sender::SendOptions;
use pubsub_records::sealing::SealingKeys;
use terminal::exit::{Failure, Outcome};
use terminal::output::note_producer;
use terminal::units::Span;
use wire::Condition;

/// Options of `hark pub`.
#[derive(Debug, Default, Args)]
pub struct PublishArgs {
    /// The topic; without it, the command asks for one. With a '/' it is an MQTT name, such as
    /// plant/1/temp.
    pub(super) topic: Option<String>,
    /// The message; without it, each line of standard input is a message. Of JSON over several
    /// lines, each element of an array and each other value is one.
    #[arg(allow_negative_numbers = true)]
    pub(super) message: Option<String>,
    /// Take the first argument as an MQTT name, even if it looks like a topic.
    #[arg(long, env = "HARK_PUB_MQTT", value_parser = BoolishValueParser::new())]
    pub(super) mqtt: bool,
    /// Retain the message for later subscribers of its MQTT name; an empty one deletes the retained message.
    #[arg(long, short, env = "HARK_PUB_RETAIN", value_parser = BoolishValueParser::new())]
    pub(super) retain: bool,
    /// QoS of a message to an MQTT name; only with 2 does a retry never publish it twice [default: 1].
    #[arg(long, short, env = "HARK_PUB_QOS", value_name = "N", value_parser = clap::value_parser!(u16).range(0..=2))]
    pub(super) qos: Option<u16>,
    /// Publish this whole file as one message, byte for byte, or with --csv its rows; `-` is standard input.
    #[arg(
        long,
        short,
        env = "HARK_PUB_FILE",
        value_name = "FILE",
        conflicts_with_all = ["message", "key_separator"]
    )]
    pub(super) file: Option<PathBuf>,
    /// Read CSV, and publish each row as a JSON object of text values, named by the header.
    #[arg(long, env = "HARK_PUB_CSV", value_parser = BoolishValueParser::new())]
    pub(super) csv: bool,
    /// Separator between the columns of --csv (`\t` for a tab) [default: detected].
    #[arg(long, env = "HARK_PUB_CSV_SEPARATOR", value_name = "CHAR", value_parser = csv::separator::parse)]
    pub(super) csv_separator: Option<u8>,
    /// Key of the message, or of all lines.
    #[arg(long, short, env = "HARK_PUB_KEY", conflicts_with = "key_separator")]
    pub(super) key: Option<String>,
    /// Separator between key and message in each line of standard input (`\t` for a tab).
    #[arg(long, env = "HARK_PUB_KEY_SEPARATOR", value_name = "TEXT")]
    pub(super) key_separator: Option<String>,
    /// Take the key of each message from this field of its JSON object, or this column of --csv.
    #[arg(
        long,
        alias = "key-column",
        env = "HARK_PUB_KEY_FIELD",
        value_name = "NAME",
        conflicts_with_all = ["key", "key_separator"]
    )]
    pub(super) key_field: Option<String>,
    /// Id of the message: a repeat within five minutes gets the first receipt, and is not stored.
    #[arg(long, env = "HARK_PUB_ID", conflicts_with_all = ["id_field", "seal"])]
    pub(super) id: Option<String>,
    /// Take the id of each message from this field of its JSON object, or this column of --csv.
    #[arg(
        long,
        alias = "id-column",
        env = "HARK_PUB_ID_FIELD",
        value_name = "NAME",
        conflicts_with = "seal"
    )]
    pub(super) id_field: Option<String>,
    /// Publish only if the newest message of --key has this version (see `hark last --json`), or with
    /// `absent` only if the key has no value. All lines of standard input are stored, or none.
    #[arg(
        long,
        env = "HARK_PUB_IF_VERSION",
        value_name = "VERSION",
        requires = "key",
        conflicts_with_all = ["delay", "at", "partition", "acks_file", "id_field"]
    )]
    pub(super) if_version: Option<Condition>,
    /// Deliver the messages after this delay, such as `10m`; see `hark topic scheduled`.
    #[arg(long, env = "HARK_PUB_DELAY", value_name = "DURATION", conflicts_with_all = ["at", "acks_file"])]
    pub(super) delay: Option<Span>,
    /// Deliver the messages at this time: `2027-01-31T12:00:00Z`, or milliseconds since 1970.
    #[arg(
        long,
        env = "HARK_PUB_AT",
        value_name = "TIME",
        conflicts_with = "acks_file"
    )]
    pub(super) at: Option<DeliverAt>,
    /// Publish the lines of any input, and keep their bytes. Otherwise a byte order mark at the
    /// start and carriage returns at line ends are removed, and UTF-16 becomes UTF-8.
    #[arg(long, env = "HARK_PUB_RAW", value_parser = BoolishValueParser::new())]
    pub(super) raw: bool,
    /// A header, as NAME=VALUE; can be repeated.
    #[arg(long, short = 'H', env = "HARK_PUB_HEADER", value_name = "NAME=VALUE", value_parser = header)]
    pub(super) header: Vec<(String, String)>,
    /// Partition [default: chosen by key; without a key, spread].
    #[arg(long, short, env = "HARK_PUB_PARTITION", value_name = "N")]
    pub(super) partition: Option<u32>,
    /// Encrypt the messages for this public key, or for the keys in this file (see `hark key new`);
    /// can be repeated. Keys of messages and headers stay readable.
    #[arg(long, env = "HARK_SEAL", value_name = "KEY", hide_env_values = true)]
    pub(super) seal: Vec<String>,
    /// Nodes that must store a message before it is acknowledged: `all` in-sync copies, only
    /// the node that accepts it (`1` or `local`), or N nodes (`copies=N`, gossip topics only)
    /// [default: all; for gossip topics local].
    #[arg(long, env = "HARK_PUB_ACKS", value_name = "ACKS")]
    pub(super) acks: Option<Acks>,
    /// Retry period when no server responds; retries never publish a message twice [default:
    /// 60s; a server that is not there at the start is not waited for].
    #[arg(long, env = "HARK_PUB_RETRY_FOR", value_name = "DURATION")]
    pub(super) retry_for: Option<Span>,
    /// Append `FIRST LAST` to this file for each acknowledged range of input lines, counted from 1. After a failure, the
    /// ranges can have gaps.
    #[arg(long, env = "HARK_PUB_ACKS_FILE", value_name = "FILE")]
    pub(super) acks_file: Option<PathBuf>,
}

impl PublishArgs {
    /// Rejects the options that contradict `--csv` or need it. This is not left to clap, which would treat
    /// `HARK_PUB_CSV=false` as if `--csv` were given.
    pub(super) fn check_csv(&self) -> Outcome {
        let why = if !self.csv && self.csv_separator.is_some() {
            "--csv-separator needs --csv"
        } else if !self.csv {
            return Ok(());
        } else if self.message.is_some() {
            "--csv takes no message: name the file with --file, or use standard input"
        } else if self.raw {
            "--csv converts rows to JSON, and --raw keeps lines as they are: use only one"
        } else if self.key_separator.is_some() {
            "with --csv, name the column of the key with --key-field, and the separator with --csv-separator"
        } else if self.id.is_some() {
            "--id names one message; with --csv, name a column with --id-field"
        } else {
            return Ok(());
        };
        Err(Failure::usage(why))
    }

    pub(super) fn fields(&self) -> FieldNames {
        FieldNames {
            id: self.id_field.clone(),
            key: self.key_field.clone(),
        }
    }

    /// Builds a message from a record. Its id is the one from `--id-field`, or else the one from `--id`.
    pub(super) fn message_of(&self, record: Record, in_field: Option<String>) -> Message {
        match in_field.or_else(|| self.id.clone()) {
            Some(id) => Message::from(record).id(id),
            None => Message::from(record),
        }
    }

    /// Returns the prefix "already " for the receipt of a message whose id was published before. Without an id, a
    /// duplicate can only be this command's own retry, so it gets no prefix.
    pub(super) const fn already(&self, is_duplicate: bool) -> &'static str {
        let is_repeat = is_duplicate && (self.id.is_some() || self.id_field.is_some());
        if is_repeat { "already " } else { "" }
    }

    pub(super) fn send_options(
        &self,
        topic: TopicName,
        client: &Client,
        sealing: Option<SealingKeys>,
    ) -> SendOptions {
        SendOptions {
            producer: self.producer(&topic, client, sealing.as_ref()),
            topic,
            sealing,
            fields: self.fields(),
            acks_file: self.acks_file.clone(),
            unit: if self.csv { "row" } else { "line" },
        }
    }

    pub(super) fn producer(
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

fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
