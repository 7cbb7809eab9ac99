//! Schedules the checks of logins, so that a fleet that logs in at once delays neither connected clients nor administrators.

use std::num::NonZero;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use broker_api::error::{AccessError, Outage};
use catalog::Catalog;
use login::{LoginProof, PasswordKeys, ScramCredential};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::is_administrator;

/// Concurrent checks of ordinary users' passwords. Each may be a guess that the throttle has not counted yet.
const BULK_CHECKS_MAX: usize = 8;
/// The longest wait in a queue, which bounds the connections that stay there after their clients have given up. The check at the
/// head of the queue is never wasted, because the client's next attempt finds the result in a cache.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
const STACK_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckPriority {
    /// The passwords of ordinary and unknown users.
    Bulk,
    /// The passwords of administrators, new passwords, and proofs that need no hashing.
    Express,
}

#[derive(Debug)]
pub(super) struct CheckQueues {
    bulk: Arc<Semaphore>,
    express: Arc<Semaphore>,
}

impl Default for CheckQueues {
    /// Uses half of the processors, because a low priority does not help under a container's quota, or on macOS.
    fn default() -> Self {
        let processors = thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            bulk: Arc::new(Semaphore::new((processors / 2).clamp(1, BULK_CHECKS_MAX))),
            express: Arc::new(Semaphore::new(1)),
        }
    }
}

impl CheckQueues {
    /// Waits for a turn, in the order of arrival.
    pub(super) async fn turn(
        &self,
        lane: CheckPriority,
    ) -> Result<OwnedSemaphorePermit, AccessError> {
        let queue = match lane {
            CheckPriority::Bulk => &self.bulk,
            CheckPriority::Express => &self.express,
        };
        match timeout(QUEUE_TIMEOUT, Arc::clone(queue).acquire_owned()).await {
            Ok(Ok(turn)) => Ok(turn),
            _ => Err(AccessError::Unavailable(Outage::LoginBacklog)),
        }
    }
}

impl CheckPriority {
    pub(super) fn of(proof: &LoginProof, catalog: &Catalog) -> Self {
        match proof {
            LoginProof::Password { user, .. } if !is_administrator(catalog, user) => Self::Bulk,
            _ => Self::Express,
        }
    }

    /// Runs [`PasswordKeys::accept`]. Blocks for milliseconds.
    pub(super) fn accept<'a>(
        self,
        keys: Option<&'a PasswordKeys>,
        password: &str,
    ) -> Option<&'a ScramCredential> {
        let accept = || PasswordKeys::accept(keys, password);
        if self == Self::Express {
            return accept();
        }
        if let Some(credential) = keys.and_then(|it| it.accept_cheaply(password)) {
            return Some(credential);
        }
        // Use a new thread, not one of the runtime's pool, because a thread cannot raise its priority again.
        thread::scope(|scope| {
            let builder = thread::Builder::new().stack_size(STACK_BYTES);
            let started = builder.spawn_scoped(scope, || {
                system::os::NATIVE.lower_thread_priority();
                accept()
            });
            let accepted = started.ok().and_then(|it| it.join().ok());
            accepted.unwrap_or_else(accept)
        })
    }
}
