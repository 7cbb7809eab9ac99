//! Operations on the issuers of JSON Web Tokens. Every change is logged with the client that made it.

use broker_access::{IssuerDescription, Right};
use broker_api::error::{AccessDenied, AccessError};
use catalog::IssuerSettings;

use super::Operation::Alter;
use super::Resource::Cluster;
use super::{Call, Client, call};

impl<'a> Client {
    /// Returns the issuers, sorted by name.
    pub fn issuers(&self) -> Result<Vec<IssuerDescription>, AccessDenied> {
        Ok(self.authorize(Alter, Cluster)?.access.issuers())
    }

    /// Adds an issuer, or replaces its settings. If `keys` is not given, the issuer's keys are fetched.
    #[inline]
    pub fn set_issuer(
        &'a self,
        name: &'a str,
        settings: IssuerSettings,
        keys: Option<&'a str>,
    ) -> Call<'a, IssuerDescription, AccessError> {
        let entry = self.audit(
            "set an issuer",
            format_args!("{name}, {}", settings.identifier),
        );
        let granted = self.authorize_change(Right::To(Alter, Cluster));
        entry.around(call(granted, move |(services, permit)| async move {
            services
                .access
                .set_issuer(name, settings, keys, permit)
                .await
        }))
    }

    /// Removes an issuer with the rules for its users and roles, and ends their logins.
    #[inline]
    pub fn delete_issuer(&'a self, name: &'a str) -> Call<'a, (), AccessError> {
        let entry = self.audit("deleted an issuer", name);
        let granted = self.authorize_change(Right::To(Alter, Cluster));
        entry.around(call(granted, move |(services, permit)| async move {
            services.access.delete_issuer(name, permit).await
        }))
    }

    /// Returns a warning for each issuer whose keys this node cannot fetch. Only callers who manage issuers get them.
    pub fn issuer_warnings(&self) -> Vec<String> {
        let warning = |it: IssuerDescription| {
            let name = &it.issuer.name;
            let why = it.fetch_error?;
            Some(format!(
                "the keys of issuer '{name}' cannot be fetched, so only its known keys work: {why}"
            ))
        };
        let issuers = self.issuers().unwrap_or_default();
        issuers.into_iter().filter_map(warning).collect()
    }
}
