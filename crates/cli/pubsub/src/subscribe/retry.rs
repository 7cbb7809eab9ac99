//! Waiting for a server that is away.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hark_client::{Backoff, CallError};
use terminal::exit::Outcome;
use terminal::output::note;
use terminal::units::Span;

/// A refused certificate is reported once for each outage, however many topics the command reads.
static HAS_REPORTED_CERTIFICATE: AtomicBool = AtomicBool::new(false);

/// Tries again while the server is away: as long as asked; if nobody has asked, briefly until it was there once, and
/// then without end.
#[derive(Debug)]
pub(super) struct Retry {
    patience: Backoff,
    lasting: Duration,
    is_asked_for: bool,
    was_there: bool,
    told: bool,
    /// How many readings try again. The person hears of the first and the last.
    troubled: Rc<Cell<usize>>,
    /// Why nothing has come yet.
    pub(super) last_error: Option<String>,
}

impl Retry {
    pub(super) fn new(lasting: Option<Span>, troubled: Rc<Cell<usize>>) -> Self {
        Self {
            patience: first_patience(lasting),
            is_asked_for: lasting.is_some(),
            lasting: lasting.map_or(Duration::MAX, |span| span.0),
            was_there: false,
            told: false,
            troubled,
            last_error: None,
        }
    }

    /// Whether a server has answered.
    pub(super) const fn has_reached(&self) -> bool {
        self.was_there
    }

    /// Returns whether the last request succeeded. If not, the next poll should be brief, so that its answer ends the retries.
    pub(super) const fn is_connected(&self) -> bool {
        self.was_there && !self.told
    }

    /// Why nothing comes, while the server that was there is away.
    pub(super) fn trouble(&self) -> Option<String> {
        self.last_error.clone().filter(|_| self.told)
    }

    /// There is a server: from now on it is waited for as long as asked. Whether it is the first.
    pub(super) fn reached(&mut self) -> bool {
        if self.was_there {
            return false;
        }
        self.was_there = true;
        self.patience = Backoff::lasting(self.lasting);
        true
    }

    /// Somebody else has reached a server, so it is waited for as long as asked.
    pub(super) fn expect_server(&mut self) {
        self.patience = Backoff::lasting(self.lasting);
    }

    /// An answer came.
    pub(super) fn succeeded(&mut self) {
        if std::mem::take(&mut self.told) && self.troubled.replace(self.troubled.get() - 1) == 1 {
            note("hark: connected again");
        }
        HAS_REPORTED_CERTIFICATE.store(false, Ordering::Relaxed);
        self.patience.renew();
    }

    /// Pauses before the next try, or gives the error back.
    pub(super) async fn pause(&mut self, error: CallError) -> Outcome {
        if !error.is_passing() {
            return Err(error.into());
        }
        if matches!(error, CallError::Lost(_)) {
            // A server that went away before its first answer was there, too.
            self.reached();
        }
        self.last_error = Some(error.to_string());
        let is_new_cause = error.has_refused_certificate()
            && !HAS_REPORTED_CERTIFICATE.swap(true, Ordering::Relaxed);
        if is_new_cause && self.told {
            note(&format!("hark: {error}\nhark: trying again"));
        }
        if (self.was_there || self.is_asked_for)
            && !std::mem::replace(&mut self.told, true)
            && self.troubled.replace(self.troubled.get() + 1) == 0
        {
            note(&format!("hark: {error}\nhark: trying again"));
        }
        if self.patience.pause(&error).await {
            Ok(())
        } else {
            Err(error.into())
        }
    }
}

/// How long a server is waited for that was never there.
pub(super) fn first_patience(asked_for: Option<Span>) -> Backoff {
    asked_for.map_or_else(Backoff::brief, |span| Backoff::lasting(span.0))
}
