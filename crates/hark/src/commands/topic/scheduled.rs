//! `hark topic scheduled` and `hark topic cancel`.

use clap::Args;
use hark_client::Request;
use http_api::{DeletedAnswer, ScheduledAnswer};
use model::TopicName;
use terminal::context::Context;
use terminal::exit::Outcome;
use terminal::output::{Table, note};
use terminal::text::{escaped, excerpt};
use terminal::time::rfc3339;

/// The number of characters that the table shows of a key or message.
const EXCERPT_CHARS: usize = 40;

#[derive(Debug, Args)]
pub(crate) struct ScheduledArgs {
    /// The topic.
    name: TopicName,
    /// Maximum number of messages, up to 1000 [default: 100].
    #[arg(long, env = "HARK_TOPIC_SCHEDULED_MAX", value_name = "N")]
    max: Option<u32>,
    /// Continue after the page that printed this value.
    #[arg(long, env = "HARK_TOPIC_SCHEDULED_AFTER", value_name = "TEXT")]
    after: Option<String>,
}

pub(super) async fn list(args: &ScheduledArgs, context: &mut Context) -> Outcome {
    let request = Request::get(&["topics", args.name.as_str(), "scheduled"])
        .query_opt("max", args.max)
        .query_opt("after", args.after.as_ref());
    let page: ScheduledAnswer<'_> = context.client.call(&request).await?;
    context.out.show(&page, || table(&page))?;
    if let Some(next) = &page.next {
        let total = page.total;
        let next = escaped(next);
        note(&format!(
            "hark: {total} in all; continue with --after {next}"
        ));
    }
    if page.incomplete {
        note("hark: some nodes did not respond; the messages that they hold are missing");
    }
    Ok(())
}

pub(super) async fn cancel(name: &TopicName, id: &str, context: &mut Context) -> Outcome {
    let request = Request::delete(&["topics", name.as_str(), "scheduled", "-"]).query("id", id);
    let answer: DeletedAnswer = context.client.call(&request).await?;
    context.out.show_line(&answer, &format!("cancelled {id}"))
}

fn table(page: &ScheduledAnswer<'_>) -> Table {
    let excerpt = |text: Option<&str>| excerpt(text.unwrap_or("-"), EXCERPT_CHARS);
    let mut table = Table::new(&["DUE", "ID", "KEY", "MESSAGE"]);
    for message in &page.messages {
        table.row([
            rfc3339(message.deliver_at),
            message.id.clone(),
            excerpt(message.key.as_deref()),
            excerpt(message.message.as_deref()),
        ]);
    }
    table
}
