//! Finds the tenant of a client, and changes quotas.

use broker_api::environment::ProposeError;
use broker_api::error::AccessError;
use catalog::{Command, QuotaUpdate, VERSION_OF_QUOTAS};
use quota::{Quotas, Tenant, TenantRegistry as _};

use super::{AccessControl, Permit, Principal};

impl Permit<'_> {
    pub fn tenant(self) -> Tenant {
        match self {
            Self::Node => Tenant::default(),
            Self::Client(claim) => claim.access.tenant_of(claim.principal),
        }
    }
}

impl AccessControl {
    pub fn tenant_of(&self, principal: &Principal) -> Tenant {
        match principal.is_owner() {
            true => Tenant::default(),
            false => self.node.tenants.of(principal.user()),
        }
    }

    /// Returns the quotas that the user has of its own afterwards.
    pub async fn update_quotas(
        &self,
        update: QuotaUpdate,
        permit: Permit<'_>,
    ) -> Result<Quotas, AccessError> {
        update.check().map_err(ProposeError::Refused)?;
        login::check_no_credential(&update.user)?;
        self.catalog_to_change(permit).await?;
        let known = self.remote.require_version(VERSION_OF_QUOTAS).await;
        known.map_err(|it| AccessError::Unavailable(it.into()))?;
        let user = update.user.clone();
        self.propose(Command::UpdateQuotas(update), permit)
            .await??;
        self.node.tenants.refresh();
        Ok(self.node.catalog().own_quotas(&user))
    }
}
