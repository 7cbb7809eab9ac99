//! Metrics of transactions. A node exports only the transactions that it coordinates, so that each appears once in a
//! cluster.

use std::cmp::Reverse;
use std::time::Duration;

use broker::{Client, Operation, Resource, TransactionStats};
use sorted::Order as _;

use super::page::MetricsPage;

/// The minimum age at which a transaction gets a series of its own, labelled with its id. Younger transactions come and
/// go between scrapes, and would keep creating new series.
const NAMED_AGE_MIN: Duration = Duration::from_secs(2);
const NAMED_MAX: usize = 20;

pub(super) fn write(page: &mut MetricsPage, stats: &TransactionStats, reader: &Client) {
    let now = reader.now();
    let mut unfinished = Vec::from_iter(
        stats
            .unfinished
            .transactions
            .iter()
            .map(|it| (it.age(now), &it.id)),
    );
    unfinished.order_by_key(|(age, _)| Reverse(*age));

    page.gauge(
        "transactions_open",
        "Transactions that readers may be waiting for",
    )
    .value(unfinished.len());
    let oldest = unfinished.first().map_or(0, |(age, _)| age.as_secs());
    page.gauge(
        "transaction_oldest_age_seconds",
        "Age of the oldest open transaction; 0 if there is none",
    )
    .value(oldest);

    page.gauge(
        "transaction_age_seconds",
        "Age of each of the oldest open transactions",
    );
    let may_describe = |id: &str| {
        reader
            .check(Operation::Describe, Resource::TransactionalId(id))
            .is_ok()
    };
    for (age, id) in unfinished
        .iter()
        .filter(|(_, id)| may_describe(id.as_str()))
        .take(NAMED_MAX)
        .filter(|(age, _)| *age >= NAMED_AGE_MIN)
    {
        page.labelled(&[("id", &id.to_string())], age.as_secs());
    }

    page.counter("transactions_committed", "Transactions committed")
        .value(stats.committed);
    page.counter("transactions_aborted", "Transactions aborted")
        .value(stats.aborted);
    let help =
        "Transactions aborted in a partition of this node, because their coordinator had lost them";
    page.counter("transactions_orphaned", help)
        .value(stats.orphaned);
}
