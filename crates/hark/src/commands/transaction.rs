//! `hark transaction`: lists the open transactions that block readers, and aborts a transaction.

use clap::Subcommand;
use hark_client::Request;
use http_api::{AbortTransaction, TransactionsAnswer};
use sorted::SortedSet;
use terminal::context::Context;
use terminal::exit::Outcome;
use terminal::output::{Table, note};
use terminal::text::escaped;

#[derive(Debug, Subcommand)]
pub(crate) enum TransactionCommand {
    /// List the unfinished transactions, oldest first. Readers of their partitions wait for them.
    List,
    /// Abort an open transaction, as its timeout would.
    Abort {
        /// The transactional id.
        id: String,
    },
}

pub(crate) async fn run(command: TransactionCommand, mut context: Context) -> Outcome {
    match command {
        TransactionCommand::List => {
            let list: TransactionsAnswer = context
                .client
                .call(&Request::get(&["admin", "transactions"]))
                .await?;
            if list.incomplete {
                note(
                    "hark: the list is incomplete, because a coordinator did not respond or has too many transactions",
                );
            }
            context.out.show(&list, || table(&list))
        }
        TransactionCommand::Abort { id } => {
            let request =
                Request::post(&["admin", "transactions", "abort"]).json(&AbortTransaction { id });
            let aborted: AbortTransaction = context.client.call(&request).await?;
            context.out.show_line(
                &aborted,
                &format!("aborted the transaction of {}", escaped(&aborted.id)),
            )
        }
    }
}

fn table(list: &TransactionsAnswer) -> Table {
    let mut table = Table::new(&[
        "ID",
        "STATE",
        "AGE",
        "TIMEOUT",
        "PARTITIONS",
        "TOPICS",
        "GROUPS",
    ]);
    let listed = |names: Vec<&str>| {
        if names.is_empty() {
            "-".to_owned()
        } else {
            names.join(",")
        }
    };

    for transaction in &list.transactions {
        let topics =
            SortedSet::from_iter(transaction.partitions.iter().map(|it| it.topic.as_str()));
        table.row([
            transaction.id.clone(),
            transaction.state.clone(),
            format!("{}s", transaction.age_ms / 1000),
            format!("{}s", transaction.timeout_ms.div_ceil(1000)),
            transaction.partitions.len().to_string(),
            listed(topics.into_iter().collect()),
            listed(transaction.groups.iter().map(String::as_str).collect()),
        ]);
    }
    table
}
