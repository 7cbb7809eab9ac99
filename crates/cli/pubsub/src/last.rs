//! `hark last`: the newest message of a topic, or of one of its keys.

use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::Request;
use http_api::LastAnswer;
use model::TopicName;
use pubsub_records::printer::{Output, Printer, Style};
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::Format;

use crate::open_args::OpenArgs;
use crate::unavailable::check_current;

/// The search timeout. Finding a key that was last written long ago scans much of the topic.
const SEARCH_MAX: Duration = Duration::from_secs(600);

/// Options of `hark last`.
#[derive(Debug, Args)]
pub struct LastArgs {
    /// The topic.
    topic: TopicName,
    /// Show the newest message with this key.
    #[arg(long, short, env = "HARK_LAST_KEY")]
    key: Option<String>,
    /// One line of JSON, with partition, offset, key, headers and version.
    #[arg(long, env = "HARK_LAST_JSON", value_parser = BoolishValueParser::new())]
    json: bool,
    /// Fail instead of warning if no node can confirm that the message is the newest.
    #[arg(long, env = "HARK_LAST_REQUIRE_CURRENT", value_parser = BoolishValueParser::new())]
    require_current: bool,
    #[command(flatten)]
    open: OpenArgs,
}

pub async fn run(args: LastArgs, mut context: Context) -> Outcome {
    let opening = args.open.load_keys()?;

    let topic = args.topic.as_str();
    let mut request = Request::get(&["topics", topic, "last"]);
    if let Some(key) = &args.key {
        request = request.query("key", key).waits(SEARCH_MAX);
    }
    let request = request.query_opt("require_current", args.require_current.then_some(true));
    let answer: LastAnswer<'_> = context.client.call(&request).await?;
    check_current("the result", &answer.unavailable, false)?;

    let Some(record) = &answer.record else {
        let why = match &args.key {
            Some(key) => format!("topic '{topic}' has no message with the key '{key}'"),
            None => format!("topic '{topic}' is empty"),
        };
        return Err(Failure::not_found(why));
    };

    let json = args.json || context.out.format == Format::Json;
    if record.message.is_none() && !json {
        let why = "the newest message is null: its key was deleted";
        return Err(Failure::not_found(why));
    }

    let style = Style {
        json,
        ..Style::default()
    };
    let mut printer = Printer::new(&args.topic, Rc::new(Output::new(style, opening, None)));
    printer.record(&mut context.out, record)?;
    printer.refusal()?;
    context.out.flush()
}
