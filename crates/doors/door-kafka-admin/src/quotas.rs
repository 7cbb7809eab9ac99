//! Kafka's names for quotas and their users. Hark has no quotas for client ids or addresses.

use quota::Quota;

pub(crate) const USER: &str = "user";

pub(crate) const fn key_of(quota: Quota) -> &'static str {
    match quota {
        Quota::BytesInPerSecond => "producer_byte_rate",
        Quota::BytesOutPerSecond => "consumer_byte_rate",
        other => other.name(),
    }
}
