//! The quotas of users, and the use of a node's shared budgets.

use serde::{Deserialize, Serialize};

use crate::lists::{Budgets, QuotaNames, Users, list};

/// The value that exempts a user from a default quota.
pub const QUOTA_UNLIMITED: i64 = -1;

macro_rules! quota_values {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A number for some kinds of quotas. All but `topics` apply to each node. As a limit, -1 means none.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        #[serde(deny_unknown_fields)]
        pub struct QuotaValues {
            $(
                $(#[$doc])*
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub $name: Option<i64>,
            )*
        }

        impl QuotaValues {
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];

            /// Returns the values that are set, with their names.
            pub fn values(&self) -> impl Iterator<Item = (&'static str, i64)> + use<> {
                let all = [$((stringify!($name), self.$name)),*];
                all.into_iter().filter_map(|(name, value)| Some((name, value?)))
            }

            /// Returns false, and changes nothing, if there is no quota of this name.
            pub fn set(&mut self, name: &str, value: i64) -> bool {
                match name {
                    $(stringify!($name) => self.$name = Some(value),)*
                    _ => return false,
                }
                true
            }
        }
    };
}

quota_values! {
    /// Connections of all protocols.
    connections,
    /// Streams, and polls that wait.
    readers,
    /// Persistent MQTT sessions.
    sessions,
    /// Subscriptions of connected MQTT clients.
    subscriptions,
    /// MQTT names with a retained message.
    retained_names,
    /// Consumer groups.
    groups,
    /// Queues, including share groups and shared MQTT subscriptions.
    queues,
    /// The transactional ids of Kafka producers.
    transactional_ids,
    /// Topics that the user has created while it had this quota.
    topics,
    /// The longest timeout that a Kafka producer may choose for its transactions.
    transaction_timeout_ms,
    /// The rate at which a node reads from the user's connections. At least 1,024.
    bytes_in_per_second,
    /// The rate at which a node writes to the user's connections. At least 1,024.
    bytes_out_per_second,
}

/// The quotas that were set for one user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UserQuotas {
    /// A user's name, `anonymous`, or `*` for the defaults.
    pub user: String,
    /// The limits.
    pub limits: QuotaValues,
}

/// The response to `GET /admin/quotas`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuotasAnswer {
    /// Sorted by user.
    #[serde(deserialize_with = "list::<Users, _, _>")]
    pub quotas: Vec<UserQuotas>,
}

/// The body of `POST /admin/quotas`. The user's other quotas stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ChangeQuotasRequest {
    /// A user's name, `anonymous`, or `*` for the defaults. The user need not exist.
    pub user: String,
    /// The limits to set.
    #[serde(default)]
    pub set: QuotaValues,
    /// The names of the limits to remove, so that the defaults apply again.
    #[serde(default, deserialize_with = "list::<QuotaNames, _, _>")]
    pub remove: Vec<String>,
}

/// The response to `GET /admin/quotas/usage`, for the node that answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuotaUsageAnswer {
    /// The budgets that all users share.
    #[serde(deserialize_with = "list::<Budgets, _, _>")]
    pub budgets: Vec<BudgetAnswer>,
    /// The requested user, or else up to 100 who hold the most, largest first.
    #[serde(deserialize_with = "list::<Users, _, _>")]
    pub users: Vec<UserUsage>,
}

/// A limit of the node that all users share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BudgetAnswer {
    /// The name, such as `connections` or `session_memory`.
    pub name: String,
    /// True if the amounts are bytes, and not numbers of objects.
    pub in_bytes: bool,
    /// The limit.
    pub capacity: u64,
    /// The amount in use.
    pub used: u64,
    /// True if the largest user is refused, or soon will be.
    pub full: bool,
    /// The user who holds the most.
    pub largest_user: Option<String>,
    /// The amount that this user holds.
    pub largest_used: u64,
}

/// The amounts that one user holds on the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UserUsage {
    /// The user's name.
    pub user: String,
    /// The numbers of objects, without those that are zero.
    pub held: QuotaValues,
    /// The memory of its sessions, subscriptions, retained names, groups and transactions.
    pub memory_bytes: u64,
    /// The limits that apply, including the defaults.
    pub limits: QuotaValues,
}
