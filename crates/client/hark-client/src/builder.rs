//! Connecting to a cluster, with a login and TLS.

use std::path::PathBuf;
use std::sync::Arc;

use http_api::SecretText;

use crate::credentials::{TokenFunction, TokenFuture};
use crate::url::UrlText;
use crate::{Access, Backoff, Client, Error, Identity, Login, Request};

/// The options of a [`Client`]. Created by [`Client::builder`].
#[derive(Debug, Clone)]
#[must_use]
pub struct ClientBuilder {
    servers: UrlText,
    access: Access,
    token_function: Option<TokenFunction>,
}

impl Client {
    /// Connects without a login. See [`Client::builder`] for the format of `servers`.
    pub async fn connect(servers: &str) -> Result<Self, Error> {
        Self::builder(servers).connect().await
    }

    /// Returns a builder for a client. `servers` is a comma-separated list of `HOST`, `HOST:PORT` or URLs. One node is
    /// enough, because the client discovers the others.
    pub fn builder(servers: &str) -> ClientBuilder {
        ClientBuilder {
            servers: servers.into(),
            access: Access::default(),
            token_function: None,
        }
    }
}

impl ClientBuilder {
    /// Logs in with a password. The client sends it only over TLS or to its own machine.
    pub fn password(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.access.login = Some(Login::Password(user.into(), SecretText(password.into())));
        self
    }

    /// Logs in with a token. The client sends it only over TLS or to its own machine.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.access.login = Some(Login::Token(SecretText(token.into())));
        self
    }

    /// Logs in with the token that `function` returns, instead of any other login. The function is called again when a node
    /// refuses the token, for example because it has expired.
    pub fn token_with<F, E>(mut self, function: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: ToString,
    {
        self.token_function = Some(TokenFunction(Arc::new(move || -> TokenFuture {
            let token = function();
            Box::pin(async move { token.await.map_err(|error| error.to_string()) })
        })));
        self
    }

    /// Trusts the certificate authorities in this PEM file instead of the system's, and makes `https` the default scheme.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.access.authorities = Some(path.into());
        self
    }

    /// Authenticates with a client certificate and its key, both PEM files, and makes `https` the default scheme.
    /// The files are reloaded when a server rejects the certificate.
    pub fn client_certificate(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.access.identity = Some(Identity {
            certificate: certificate.into(),
            key: key.into(),
        });
        self
    }

    /// Connects to the first server that responds, checks the login, and discovers the other nodes.
    pub async fn connect(mut self) -> Result<Client, Error> {
        if let Some(function) = &self.token_function {
            self.access.login = Some(function.login().await?);
        }
        let client = Client::with_access(&self.servers, self.access)?;
        if let Some(function) = self.token_function {
            client.credentials.renew_with(function);
        }
        let whoami = Request::get(&["whoami"]);
        client.call_bytes_with(&whoami, Backoff::brief()).await?;
        client.discover_servers().await;
        Ok(client)
    }
}
