//! `hark browse`: the last messages of a topic, the messages around a position, or those that contain a text.

use std::rc::Rc;

use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::{BrowseOptions, BrowsePage};
use model::TopicName;
use pubsub_records::printer::{Output, Printer, Style};
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::Format;

use crate::open_args::OpenArgs;
use crate::subscribe::checked_start;
use crate::unavailable::named;

/// Options of `hark browse`.
#[derive(Debug, Args)]
pub struct BrowseArgs {
    /// The topic.
    topic: TopicName,
    /// Stop after this many messages.
    #[arg(
        long,
        short = 'n',
        env = "HARK_BROWSE_COUNT",
        value_name = "N",
        default_value_t = 20
    )]
    count: usize,
    /// Start position: earliest, latest, an offset, an age (1h), a date (2026-01-31, midnight UTC),
    /// an RFC 3339 time or @MILLISECONDS [default: latest; with --oldest, earliest].
    #[arg(long, short, env = "HARK_BROWSE_FROM", value_name = "POSITION", value_parser = checked_start)]
    from: Option<String>,
    /// Read forwards, oldest first.
    #[arg(long, env = "HARK_BROWSE_OLDEST", value_parser = BoolishValueParser::new())]
    oldest: bool,
    /// Read only these partitions, separated by commas.
    #[arg(
        long,
        short,
        env = "HARK_BROWSE_PARTITION",
        value_name = "N",
        value_delimiter = ','
    )]
    partition: Vec<u32>,
    /// Show only messages that contain this text, ignoring case.
    #[arg(long, env = "HARK_BROWSE_SEARCH", value_name = "TEXT")]
    search: Option<String>,
    /// Search only these parts, separated by commas: key, headers, message.
    ///
    /// With exact-key, or the path of a JSON field such as .customer.id, that must equal the text.
    #[arg(
        long = "in",
        env = "HARK_BROWSE_IN",
        value_name = "PART",
        value_delimiter = ',',
        value_parser = part,
        requires = "search"
    )]
    search_in: Vec<String>,
    /// One line of JSON per message, with partition, offset, key and headers.
    #[arg(long, env = "HARK_BROWSE_JSON", value_parser = BoolishValueParser::new())]
    json: bool,
    #[command(flatten)]
    open: OpenArgs,
}

fn part(text: &str) -> Result<String, &'static str> {
    if ["key", "headers", "message", "exact-key"].contains(&text) || text.starts_with('.') {
        return Ok(text.to_owned());
    }
    Err("expected key, headers, message, exact-key, or a path such as .customer.id")
}

pub async fn run(args: BrowseArgs, mut context: Context) -> Outcome {
    let style = Style {
        json: args.json || context.out.format == Format::Json,
        ..Style::default()
    };
    let output = Output::new(style, args.open.load_keys()?, None);
    let mut printer = Printer::new(&args.topic, Rc::new(output));

    let mut options = BrowseOptions {
        oldest_first: args.oldest,
        from: args.from,
        partitions: args.partition,
        search: args.search,
        search_in: args.search_in,
        ..BrowseOptions::default()
    };

    let mut left = args.count;
    let mut unavailable = Vec::new();
    while left > 0 {
        options.max = Some(left);
        let page: BrowsePage<'_> = context.client.call(&options.request(&args.topic)).await?;

        printer.gaps(&page.gaps);
        for browsed in &page.records {
            printer.record(&mut context.out, &browsed.record)?;
            printer.refusal()?;
        }
        context.out.flush()?;

        left = left.saturating_sub(page.records.len());
        unavailable = page.unavailable;
        // The cursor stops changing when only unavailable partitions are left.
        if page.next.is_none() || page.next == options.cursor {
            break;
        }
        options.cursor = page.next;
    }

    if unavailable.is_empty() {
        return Ok(());
    }
    let why = format!(
        "messages are missing from {}; check the nodes with `hark status`, and try again",
        named(&unavailable)
    );
    Err(Failure::new(Exit::Busy, why))
}
