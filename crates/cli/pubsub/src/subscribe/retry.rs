//! The retry policy of `hark sub`, and its messages about outages.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hark_client::producer::Notice;
use hark_client::{Backoff, CallError};
use model::ErrorCode;
use terminal::exit::{Failure, Outcome};
use terminal::output::{note, note_producer};
use terminal::units::Span;

/// True once a certificate error has been reported in the current outage. It is reported only once, however many topics
/// the command reads.
static HAS_REPORTED_CERTIFICATE: AtomicBool = AtomicBool::new(false);

/// The retry state of one topic. If `--retry-for` is given, retries last for that period. Otherwise they are brief
/// until a server has responded once, and unlimited after that.
#[derive(Debug)]
pub(super) struct RetryState {
    backoff: Backoff,
    lasting: Duration,
    /// True if the full retry period already applies, even though no request may have succeeded yet.
    is_lasting: bool,
    has_reached: bool,
    has_warned: bool,
    /// The number of topics that are retrying. The user is notified when the first topic starts to retry, and when the
    /// last one has recovered.
    retrying_topics: Rc<Cell<usize>>,
    pub(super) last_error: Option<String>,
}

impl RetryState {
    pub(super) fn new(lasting: Option<Span>, retrying_topics: Rc<Cell<usize>>) -> Self {
        Self {
            backoff: initial_backoff(lasting),
            is_lasting: lasting.is_some(),
            lasting: lasting.map_or(Duration::MAX, |span| span.0),
            has_reached: false,
            has_warned: false,
            retrying_topics,
            last_error: None,
        }
    }

    pub(super) const fn has_reached(&self) -> bool {
        self.has_reached
    }

    /// Returns whether the last request succeeded. If it failed, the next poll should not wait for messages, so that
    /// the end of the outage is noticed promptly.
    pub(super) const fn is_connected(&self) -> bool {
        self.has_reached && !self.has_warned
    }

    pub(super) fn explanation(&self) -> Option<String> {
        self.last_error.clone().filter(|_| self.has_warned)
    }

    /// Returns the failure of a command whose time ran out before any server responded.
    pub(super) fn timed_out(&self) -> Failure {
        let message = match &self.last_error {
            Some(why) => format!("nothing could be read in time: {why}"),
            None => "no answer came in time".to_owned(),
        };
        Failure::timeout(message)
    }

    /// Records that a server has responded, which enables the full retry period. Returns true the first time.
    pub(super) fn reached(&mut self) -> bool {
        if self.has_reached {
            return false;
        }
        self.has_reached = true;
        self.backoff = Backoff::lasting(self.lasting);
        true
    }

    /// Enables the full retry period, because another request has already reached a server.
    pub(super) fn expect_server(&mut self) {
        self.backoff = Backoff::lasting(self.lasting);
    }

    /// Resets the backoff, and reports the end of an outage.
    pub(super) fn succeeded(&mut self) {
        if std::mem::take(&mut self.has_warned)
            && self.retrying_topics.replace(self.retrying_topics.get() - 1) == 1
        {
            note("hark: connected again");
        }
        HAS_REPORTED_CERTIFICATE.store(false, Ordering::Relaxed);
        self.backoff.renew();
    }

    /// Sleeps before the next attempt. Returns the error if it is permanent or the retry period is over.
    pub(super) async fn pause(&mut self, error: CallError) -> Outcome {
        if !error.is_transient() {
            return Err(error.into());
        }

        if matches!(error, CallError::Lost(_)) {
            // A server accepted the connection before it broke, so the address is right and the full retry period
            // applies.
            self.reached();
        }
        if error.code() == Some(ErrorCode::NotRegistered) && !self.is_lasting {
            // The address is right, but the node is still waiting for its peers. Retry for the full period, and notify
            // the user.
            self.is_lasting = true;
            self.expect_server();
        }

        self.last_error = Some(error.to_string());
        let is_new_cause = error.has_certificate_error()
            && !HAS_REPORTED_CERTIFICATE.swap(true, Ordering::Relaxed);
        if is_new_cause && self.has_warned {
            note_producer(Notice::Retrying(&error));
        }

        // Each reader is counted once per outage, and only the first reader that fails prints the notice.
        let is_new_outage =
            (self.has_reached || self.is_lasting) && !std::mem::replace(&mut self.has_warned, true);
        if is_new_outage && self.retrying_topics.replace(self.retrying_topics.get() + 1) == 0 {
            note_producer(Notice::Retrying(&error));
        }

        if !self.backoff.pause(&error).await {
            return Err(error.into());
        }
        Ok(())
    }
}

/// Returns the backoff that applies until a server has responded.
pub(super) fn initial_backoff(asked_for: Option<Span>) -> Backoff {
    asked_for.map_or_else(Backoff::brief, |span| Backoff::lasting(span.0))
}
