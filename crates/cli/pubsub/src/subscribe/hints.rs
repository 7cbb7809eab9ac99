//! Prints hints to an interactive user about why `hark sub` may print nothing.
//!
//! The hints need extra requests, which the reader does not wait for. Errors are ignored, because the user may lack the
//! permission for those requests.

use hark_client::{Client, Request};
use http_api::{GroupAnswer, TransactionAnswer, TransactionsAnswer};
use model::TopicName;
use terminal::advice::arguments;
use terminal::context::Context;
use terminal::output::note;

use super::SubscribeArgs;

/// The age from which an open transaction is mentioned. A younger one usually ends soon.
const TRANSACTION_AGE_MIN_MS: u64 = 2000;

pub(super) fn start(args: &SubscribeArgs, is_mqtt: bool, context: &Context) {
    if args.waits_in_silence() {
        let older = if is_mqtt {
            "`hark browse mqtt` shows older ones"
        } else {
            "to see older ones too, add --from earliest"
        };
        note(&format!(
            "hark: waiting for new messages; {older}. Ctrl-C stops"
        ));
    }
    let topics = Vec::from_iter(args.named_topics());
    let group = args.group.clone().filter(|_| args.from.is_some());
    let client = context.client.clone();
    let program = context.program.clone();
    tokio::spawn(async move {
        if let Some(group) = group {
            explain_commits(&client, &program, &group, &topics).await;
        }
        explain_transaction(&client, &program, &topics).await;
    });
}

async fn explain_commits(client: &Client, program: &str, name: &str, topics: &[TopicName]) {
    let request = Request::group(name, Request::get, &[]);
    let Ok(group) = client.call::<GroupAnswer>(&request).await else {
        return;
    };
    let mut topics = topics.iter().map(TopicName::as_str);
    if let Some(topic) = topics.find(|topic| group.commits.iter().any(|it| it.topic == *topic)) {
        note(&format!(
            "hark: the group continues at its commits, whatever --from says; to move it, run `{program} group reset {}`",
            arguments(&[name, topic], "")
        ));
    }
}

async fn explain_transaction(client: &Client, program: &str, topics: &[TopicName]) {
    let request = Request::get(&["admin", "transactions"]);
    let Ok(list) = client.call::<TransactionsAnswer>(&request).await else {
        return;
    };
    if list.transactions.iter().any(|it| holds_back(it, topics)) {
        note(&format!(
            "hark: an open transaction holds back later messages; see `{program} transaction list`"
        ));
    }
}

fn holds_back(transaction: &TransactionAnswer, topics: &[TopicName]) -> bool {
    let is_read = |topic: &str| topics.iter().any(|it| it.as_str() == topic);
    let mut written = transaction.partitions.iter();
    transaction.age_ms >= TRANSACTION_AGE_MIN_MS && written.any(|it| is_read(&it.topic))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_old_transaction_in_a_topic_of_the_reader_is_reported() {
        for (topic, age_ms, is_reported) in
            [("a", 2000, true), ("a", 1999, false), ("b", 2000, false)]
        {
            let transaction = json!({
                "id": "t", "state": "open", "age_ms": age_ms, "timeout_ms": 60_000, "groups": [],
                "partitions": [{"topic": topic, "partition": 0}],
            });
            let transaction = serde_json::from_value(transaction).unwrap();
            assert_eq!(
                holds_back(&transaction, &["a".parse().unwrap()]),
                is_reported
            );
        }
    }
}
