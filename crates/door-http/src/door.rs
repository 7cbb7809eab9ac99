//! What every handler can reach.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::Extensions;
use axum::http::request::Parts;
use broker::{Caller, Client, Share};
use futures_util::future::BoxFuture;
use listener::{Budget, Connection, LimitError, Limits, Listener, Readers};

use crate::ServerOptions;
use crate::error::{Code, Refusal};
use crate::metrics::Metrics;

/// The door as one request sees it. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Door {
    shared: Arc<Shared>,
    client: Arc<Client>,
}

#[derive(Debug)]
struct Shared {
    options: ServerOptions,
    listener: Listener,
    budget: Budget,
    readers: Readers,
    share: Share,
    metrics: Metrics,
}

impl Door {
    pub(crate) fn new(client: Client, options: ServerOptions) -> Self {
        let listener = Listener::new(options.limits);
        let budget = Budget::new(&listener);
        let shared = Arc::new(Shared {
            readers: Readers::new(options.limits.connections_max),
            share: Share::of(budget.memory().answers.clone()),
            metrics: Metrics::default(),
            options,
            listener,
            budget,
        });
        let client = Arc::new(client);
        Self { shared, client }
    }

    pub(crate) fn for_caller(&self, caller: Caller) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            client: Arc::new(self.client.for_caller(caller)),
        }
    }

    /// The door that was attached to a request.
    pub(crate) fn of(request: &Extensions) -> Result<Self, Refusal> {
        let door = request.get().cloned();
        door.ok_or_else(|| Refusal::new(Code::Internal, "the request has no caller"))
    }

    /// The broker, with the rights of the request's caller.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn options(&self) -> &ServerOptions {
        &self.shared.options
    }

    pub(crate) fn limits(&self) -> &Limits {
        self.listener().limits()
    }

    pub(crate) fn listener(&self) -> &Listener {
        &self.shared.listener
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    pub(crate) fn readers(&self) -> &Readers {
        &self.shared.readers
    }

    /// About how much a reader takes at once: less while many clients have yet to take their answers.
    pub(crate) fn share(&self) -> &Share {
        &self.shared.share
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Waits for a read in one of the slots for readers, unless the door closes first.
    pub(crate) async fn wait_for_records<T>(
        &self,
        connection: &Connection,
        read: BoxFuture<'_, T>,
    ) -> Result<T, Refusal> {
        let read = self.readers().wait(connection, read);
        Ok(self.unless_closing(read).await??)
    }

    /// The result of `wait`, or a refusal if the door closes first.
    pub(crate) async fn unless_closing<F: Future>(&self, wait: F) -> Result<F::Output, Refusal> {
        tokio::select! {
            biased;
            result = wait => Ok(result),
            () = self.listener().closing() => Err(LimitError::Closing.into()),
        }
    }
}

impl FromRequestParts<()> for Door {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, Refusal> {
        Self::of(&parts.extensions)
    }
}
