//! `hark quota`: sets the limits of users, and shows which users consume a node's budgets.

use std::time::Duration;

use clap::Subcommand;
use hark_client::Request;
use http_api::{
    ChangeQuotasRequest, QUOTA_UNLIMITED, QuotaUsageAnswer, QuotaValues, QuotasAnswer, UserQuotas,
};
use terminal::context::Context;
use terminal::exit::Outcome;
use terminal::output::Table;
use terminal::text::{or_dash, yes_or_no};
use terminal::units::{Size, Span};

const UNLIMITED: &str = "unlimited";

#[derive(Debug, Subcommand)]
#[command(arg_required_else_help = true)]
pub(crate) enum QuotaCommand {
    /// Set quotas of a user. Its other quotas stay as they are.
    Set {
        /// A user's name, anonymous, or '*' for the defaults.
        #[arg(value_name = "USER")]
        name: String,
        /// For example connections=100, bytes_in_per_second=1MB, transaction_timeout_ms=60s or groups=unlimited.
        #[arg(required = true, value_name = "QUOTA=VALUE", value_parser = parse_limit)]
        limits: Vec<(String, i64)>,
    },
    /// Remove quotas of a user, so that the defaults apply again.
    Remove {
        /// A user's name, anonymous, or '*' for the defaults.
        #[arg(value_name = "USER")]
        name: String,
        /// The quotas to remove. Without any, all are removed.
        #[arg(value_name = "QUOTA", value_parser = parse_name)]
        quotas: Vec<String>,
    },
    /// List the quotas that are set.
    List,
    /// Show the budgets of a node, and what its largest users hold there.
    Usage {
        /// Only this user.
        #[arg(value_name = "USER")]
        name: Option<String>,
    },
}

pub(crate) async fn run(command: QuotaCommand, mut context: Context) -> Outcome {
    let mut change = ChangeQuotasRequest::default();
    match command {
        QuotaCommand::Set { name, limits } => {
            change.user = name;
            for (quota, value) in limits {
                change.set.set(&quota, value);
            }
        }
        QuotaCommand::Remove { name, quotas } => {
            change.user = name;
            change.remove = if quotas.is_empty() {
                QuotaValues::NAMES.iter().map(ToString::to_string).collect()
            } else {
                quotas
            };
        }
        QuotaCommand::List => {
            let request = Request::get(&["admin", "quotas"]);
            let answer: QuotasAnswer = context.client.call(&request).await?;
            return context.out.show(&answer, || table(&answer.quotas));
        }
        QuotaCommand::Usage { name } => {
            let request = Request::get(&["admin", "quotas", "usage"]).query_opt("user", name);
            let usage: QuotaUsageAnswer = context.client.call(&request).await?;
            return context.out.show_text(&usage, || usage_text(&usage));
        }
    }

    let request = Request::post(&["admin", "quotas"]).json(&change);
    let changed: UserQuotas = context.client.call(&request).await?;
    context
        .out
        .show(&changed, || table(std::slice::from_ref(&changed)))
}

fn parse_name(text: &str) -> Result<String, String> {
    let name = text.replace('-', "_");
    if QuotaValues::NAMES.contains(&name.as_str()) {
        Ok(name)
    } else {
        Err(format!("the quotas are {}", QuotaValues::NAMES.join(", ")))
    }
}

fn parse_limit(text: &str) -> Result<(String, i64), String> {
    let (name, value) = text
        .split_once('=')
        .ok_or("write QUOTA=VALUE, such as connections=100")?;
    let name = parse_name(name)?;
    let number = match value.parse::<u64>() {
        _ if value == UNLIMITED => return Ok((name, QUOTA_UNLIMITED)),
        Ok(number) => u128::from(number),
        Err(_) if is_rate(&name) => value.parse::<Size>()?.0.into(),
        Err(_) if is_time(&name) => value.parse::<Span>()?.0.as_millis(),
        Err(_) => return Err(format!("write a whole number, or {UNLIMITED}")),
    };
    let number = number.try_into().map_err(|_| "the number is too large")?;
    Ok((name, number))
}

fn is_rate(quota: &str) -> bool {
    quota.starts_with("bytes_")
}

fn is_time(quota: &str) -> bool {
    quota.ends_with("_ms")
}

fn shown(quota: &str, value: i64) -> String {
    match u64::try_from(value) {
        Err(_) => UNLIMITED.to_owned(),
        Ok(bytes) if is_rate(quota) => Size(bytes).to_string(),
        Ok(millis) if is_time(quota) => Span(Duration::from_millis(millis)).to_string(),
        Ok(count) => count.to_string(),
    }
}

fn table(quotas: &[UserQuotas]) -> Table {
    let mut table = Table::new(&["USER", "QUOTA", "LIMIT"]);
    for it in quotas {
        for (quota, value) in it.limits.values() {
            table.row([it.user.clone(), quota.to_owned(), shown(quota, value)]);
        }
    }
    table
}

fn usage_text(usage: &QuotaUsageAnswer) -> String {
    let mut budgets = Table::new(&[
        "BUDGET",
        "USED",
        "CAPACITY",
        "FULL",
        "LARGEST USER",
        "HOLDS",
    ]);
    for budget in &usage.budgets {
        let amount = |value: u64| {
            if budget.in_bytes {
                Size(value).to_string()
            } else {
                value.to_string()
            }
        };
        budgets.row([
            budget.name.clone(),
            amount(budget.used),
            amount(budget.capacity),
            yes_or_no(budget.full).to_owned(),
            or_dash(budget.largest_user.as_ref()),
            amount(budget.largest_used),
        ]);
    }

    let mut users = Table::new(&["USER", "QUOTA", "HOLDS", "LIMIT"]);
    for holder in &usage.users {
        for (quota, held) in holder.held.values() {
            let limit = holder.limits.values().find(|(name, _)| *name == quota);
            let limit = or_dash(limit.map(|(_, value)| value));
            users.row([
                holder.user.clone(),
                quota.to_owned(),
                held.to_string(),
                limit,
            ]);
        }
    }

    format!("{}\n\n{}", budgets.text(), users.text())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_has_the_unit_of_its_quota() {
        let rows = [
            ("connections=0", Some(0)),
            ("retained-names=unlimited", Some(-1)),
            ("bytes_in_per_second=2KiB", Some(2048)),
            ("transaction_timeout_ms=2m", Some(120_000)),
            ("transaction_timeout_ms=500", Some(500)),
            ("groups=2KiB", None),
            ("groups=-1", None),
            ("groups=9223372036854775808", None),
            ("groups", None),
            ("colours=1", None),
        ];
        for (text, expected) in rows {
            assert_eq!(parse_limit(text).ok().map(|it| it.1), expected, "{text}");
        }
    }
}
