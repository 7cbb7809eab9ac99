//! The limits of a Kafka connection, beyond those of the listener.

use std::time::Duration;

/// The time after which an idle connection is closed, like Kafka's `connections.max.idle.ms`. Clients close their idle
/// connections shortly before that.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum number of Produce requests of one connection that run at the same time.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: u32 = 32;
/// The maximum size of a request from a client that has not logged in yet.
pub(crate) const REQUEST_BYTES_BEFORE_LOGIN_MAX: usize = 64 * 1024;
/// The maximum size of a SASL message. The longest name and password take less than half of it.
pub(crate) const SASL_MESSAGE_BYTES_MAX: usize = 4096;
/// The maximum size of a SASL message that may carry a JWT.
pub(crate) const TOKEN_MESSAGE_BYTES_MAX: usize = model::limits::JWT_BYTES_MAX + 4096;
/// The maximum total number of ACLs that the filters of one `DeleteAcls` request may match, as in Kafka.
pub const ACLS_DELETED_MAX: usize = 10_000;
/// The maximum number of fields in a request. It is enough to fetch 50,000 partitions.
pub const REQUEST_FIELDS_MAX: usize = 500_000;
/// The maximum length of a client id that the node stores. A longer id is truncated.
pub(crate) const CLIENT_ID_CHARS_MAX: usize = 128;
/// The length of the client id prefix that a connection keeps in order to notice a change.
///
/// Only this prefix is checked for credentials, so it must hold all of a secret that begins within the
/// [`CLIENT_ID_CHARS_MAX`] characters that are shown.
pub(crate) const CLIENT_ID_BYTES_MAX: usize = 1024;
/// The maximum number of partitions in a share session.
pub(crate) const SHARE_PARTITIONS_MAX: usize = 50_000;
/// The maximum number of unacknowledged records in a share session. At this limit, the session's fetches return no
/// records.
pub(crate) const SHARE_LEASES_MAX: usize = 20_000;
/// The factor by which a share fetch may exceed its requested number of records in order to return a whole batch. With
/// this value, a consumer that lowers `max.poll.records` for slow jobs does not get thousands of records, and a
/// consumer with the default setting still gets the largest usual batches whole.
pub(crate) const SHARE_BATCH_FACTOR: usize = 20;
/// The maximum number of assigned partitions that one `ShareGroupDescribe` response lists. The limit is needed because
/// every member is assigned all partitions of its topics.
pub const SHARE_PARTITIONS_DESCRIBED_MAX: u32 = 1_000_000;
