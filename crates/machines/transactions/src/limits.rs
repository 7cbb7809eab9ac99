//! The limits of transactions.

use core::time::Duration;

pub const ID_BYTES_MAX: usize = 1024;
/// The longest transaction timeout. Flink asks for an hour by default.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
pub const PARTICIPANTS_MAX: usize = 100_000;
/// The time after its last transaction for which an id is remembered.
pub const ID_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// The time after its last transaction from which an id may be forgotten to make room.
pub const ID_IDLE_MIN: Duration = Duration::from_secs(10 * 60);
/// The time that a request waits for the markers of the previous transaction.
pub const HOLD_MAX: Duration = Duration::from_secs(1);
/// The timeout of a transaction that one request runs. Readers wait for it if the request's node fails.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which a repeat of such a request is recognised.
pub const REQUEST_RETENTION: Duration = Duration::from_secs(5 * 60);
