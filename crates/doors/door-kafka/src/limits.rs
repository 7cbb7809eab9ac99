//! The limits of a Kafka connection, beyond those of the listener.

use std::time::Duration;

/// Kafka's `connections.max.idle.ms`. Clients close their idle connections shortly before it.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Produce requests of one connection that run at the same time.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: u32 = 32;
/// The size of a request from a client that still has to log in.
pub(crate) const REQUEST_BYTES_BEFORE_LOGIN_MAX: usize = 64 * 1024;
/// The size of a SASL message. The longest name and password take less than half of it.
pub(crate) const SASL_MESSAGE_BYTES_MAX: usize = 4096;
/// The size of a SASL message that may carry a JWT.
pub(crate) const TOKEN_MESSAGE_BYTES_MAX: usize = model::limits::JWT_BYTES_MAX + 4096;
/// The ACLs that the filters of one `DeleteAcls` request may match in all, as in Kafka.
pub const ACLS_DELETED_MAX: usize = 10_000;
/// The number of fields in a request: enough to fetch 50,000 partitions.
pub const REQUEST_FIELDS_MAX: usize = 500_000;
/// A longer client id is truncated where the node remembers it.
pub(crate) const CLIENT_ID_CHARS_MAX: usize = 128;
/// The part of a client id that a connection keeps to notice a change. It includes any secret that begins among the remembered characters.
pub(crate) const CLIENT_ID_BYTES_MAX: usize = 1024;
/// The partitions of a share session.
pub(crate) const SHARE_PARTITIONS_MAX: usize = 50_000;
/// The unacknowledged records of a share session. At this number its fetches return none.
pub(crate) const SHARE_LEASES_MAX: usize = 20_000;
/// To get a whole batch, a share fetch may have this many times its number of records. So a consumer that lowers
/// `max.poll.records` for slow jobs does not get thousands, and one with the default gets the largest usual batches.
pub(crate) const SHARE_BATCH_FACTOR: usize = 20;
/// The assigned partitions that one `ShareGroupDescribe` response lists. Every member has all partitions of its topics.
pub const SHARE_PARTITIONS_DESCRIBED_MAX: u32 = 1_000_000;
