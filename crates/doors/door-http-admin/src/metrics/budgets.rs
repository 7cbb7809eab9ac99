//! Metrics of this node's budgets: the limited resources, such as connections, that all its users share.

use quota::BudgetUsage;

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, budgets: &[BudgetUsage]) {
    page.gauge(
        "budget_used_ratio",
        "The part of a shared budget that is in use",
    );
    for it in budgets {
        page.labelled(
            &[("budget", &it.name)],
            it.used as f64 / it.capacity.max(1) as f64,
        );
    }
    page.gauge(
        "budget_full",
        "1 while a shared budget refuses its largest user, or soon will",
    );
    for it in budgets {
        // Name the user who holds the most only while the budget is full, so that the set of series does not change all
        // the time.
        let user = it.largest.name().filter(|_| it.is_full).unwrap_or_default();
        page.labelled(
            &[("budget", &it.name), ("largest_user", &user)],
            u8::from(it.is_full),
        );
    }
}
