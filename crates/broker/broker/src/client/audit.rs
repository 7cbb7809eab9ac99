//! Logs each change of users, rules, nodes or stored data with its author.
//!
//! A change may take effect even if its request times out or its client disconnects. So the log line is written when
//! the request's [`AuditEntry`] is dropped. No line is written if the request was refused.

use std::fmt::Display;

use broker_api::error::{
    AccessError, FetchError, GroupError, MqttError, NodeError, TopicError, TransactionError,
    TrimError,
};
use broker_api::{ChangeMode, ClassicGroupError};
use broker_partitions::address::describe;

use super::{Call, Client};

/// The log line of one change.
pub(super) struct AuditEntry<'a> {
    client: &'a Client,
    change: &'static str,
    what: String,
    is_dry_run: bool,
    /// The outcome to log. `None` before the change begins and after it is refused, so that nothing is logged.
    outcome: Option<&'static str>,
}

/// The error of a change.
pub(super) trait AuditedError {
    /// Returns false if the change was refused.
    fn may_have_applied(&self) -> bool;
}

impl Client {
    pub(super) fn audit(&self, change: &'static str, what: impl Display) -> AuditEntry<'_> {
        AuditEntry {
            client: self,
            change,
            what: what.to_string(),
            is_dry_run: false,
            outcome: None,
        }
    }
}

impl<'a> AuditEntry<'a> {
    /// Logs nothing if the request only validates.
    pub(super) fn with_mode(mut self, mode: ChangeMode) -> Self {
        self.is_dry_run = mode == ChangeMode::Validate;
        self
    }

    #[inline]
    pub(super) fn around<T: 'a, E: AuditedError + 'a>(
        mut self,
        change: Call<'a, T, E>,
    ) -> Call<'a, T, E> {
        Box::pin(async move {
            self.begin();
            let result = change.await;
            self.end(result.as_ref().err().map(E::may_have_applied));
            result
        })
    }

    pub(super) const fn begin(&mut self) {
        self.outcome = Some("unknown");
    }

    /// Records the outcome. `failure` is `None` after a success. Otherwise it says whether the change may have been
    /// applied anyway.
    pub(super) const fn end(&mut self, failure: Option<bool>) {
        match failure {
            None => self.outcome = Some("done"),
            Some(false) => self.outcome = None,
            Some(true) => {}
        }
    }
}

impl Drop for AuditEntry<'_> {
    fn drop(&mut self) {
        let Some(outcome) = self.outcome.filter(|_| !self.is_dry_run) else {
            return;
        };
        let caller = self.client.caller();
        let by = match caller.principal.user() {
            Some(user) => user,
            None if caller.principal.is_owner() => "admin.token",
            None => login::ANONYMOUS,
        };
        let client = caller.address.map(describe).map(tracing::field::display);
        tracing::info!(what = self.what, by, client, outcome, "{}", self.change);
    }
}

macro_rules! by_code {
    ($($error:ty),*) => {$(
        impl AuditedError for $error {
            fn may_have_applied(&self) -> bool {
                self.code().is_transient() || self.code() == model::ErrorCode::OutcomeUnknown
            }
        }
    )*};
}
by_code!(AccessError, FetchError, GroupError, MqttError);
by_code!(NodeError, TopicError, TransactionError, TrimError);

impl AuditedError for ClassicGroupError {
    fn may_have_applied(&self) -> bool {
        matches!(self, Self::Failed(error) if error.may_have_applied())
    }
}
