//! Schedules login checks, so that a burst of logins from a fleet of devices delays neither connected clients nor
//! administrators.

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

/// Maximum concurrent checks of ordinary users' passwords. The throttle counts a wrong password only after its check,
/// so this also limits how many guesses can run ahead of the throttle.
const BULK_CHECKS_MAX: usize = 8;
/// The maximum time that a login waits in a queue. It limits how many connections stay queued after their clients have
/// given up. A check that runs after its client has given up is not wasted, because the client's next attempt finds the
/// result in a cache.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
const STACK_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LoginCheckPriority {
    /// The passwords of ordinary and unknown users.
    Bulk,
    /// The passwords of administrators, new passwords, and proofs that need no hashing.
    Express,
}

#[derive(Debug)]
pub(super) struct LoginCheckQueues {
    bulk: Arc<Semaphore>,
    express: Arc<Semaphore>,
}

impl Default for LoginCheckQueues {
    /// Limits bulk checks to half of the processors, and express checks to one at a time. A low thread priority is not
    /// enough: it has no effect under a container's CPU quota, or on macOS.
    fn default() -> Self {
        let processors = thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            bulk: Arc::new(Semaphore::new((processors / 2).clamp(1, BULK_CHECKS_MAX))),
            express: Arc::new(Semaphore::new(1)),
        }
    }
}

impl LoginCheckQueues {
    /// Waits for a permit to run a check. Permits are granted in order of arrival.
    pub(super) async fn turn(
        &self,
        lane: LoginCheckPriority,
    ) -> Result<OwnedSemaphorePermit, AccessError> {
        let queue = match lane {
            LoginCheckPriority::Bulk => &self.bulk,
            LoginCheckPriority::Express => &self.express,
        };
        match timeout(QUEUE_TIMEOUT, Arc::clone(queue).acquire_owned()).await {
            Ok(Ok(turn)) => Ok(turn),
            _ => Err(AccessError::Unavailable(Outage::LoginBacklog)),
        }
    }
}

impl LoginCheckPriority {
    pub(super) fn of(proof: &LoginProof, catalog: &Catalog) -> Self {
        match proof {
            LoginProof::Password { user, .. } if !is_administrator(catalog, user) => Self::Bulk,
            _ => Self::Express,
        }
    }

    /// Checks a password with [`PasswordKeys::accept`], and blocks for milliseconds. A bulk check hashes on a
    /// low-priority thread.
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
        // Use a new thread instead of one from the runtime's pool, because a thread that has lowered its priority
        // cannot raise it again.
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
