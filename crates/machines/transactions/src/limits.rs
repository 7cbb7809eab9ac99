//! The limits of transactions.

use core::time::Duration;

pub const ID_BYTES_MAX: usize = 1024;
/// The longest transaction timeout. Flink asks for an hour by default.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
pub const PARTICIPANTS_MAX: usize = 100_000;
/// The time for which an id is remembered after its last transaction.
pub const ID_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// The minimum idle time, since its last transaction, before an id may be evicted to make room.
pub const ID_IDLE_MIN: Duration = Duration::from_secs(10 * 60);
/// The maximum time that a request waits for the markers of the previous transaction.
pub const HOLD_MAX: Duration = Duration::from_secs(1);
/// The timeout of a single-request transaction. If the node that runs the request fails, the transaction stays open,
/// and blocks readers of committed records, until this timeout.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which a retry of a single-request transaction is recognised.
pub const REQUEST_RETENTION: Duration = Duration::from_secs(5 * 60);
