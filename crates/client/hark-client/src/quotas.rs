//! The quotas of users.

use http_api::QuotasAnswer;

use crate::{Client, Error, QuotaChange, QuotaUsage, Request, UserQuotas};

impl Client {
    /// Returns the quotas that were set. A caller who may not describe the cluster gets its own, and the defaults.
    pub async fn quotas(&self) -> Result<Vec<UserQuotas>, Error> {
        let answer: QuotasAnswer = self.call(&Request::get(&["admin", "quotas"])).await?;
        Ok(answer.quotas)
    }

    /// Sets and removes quotas of one user, or with `*` the defaults. Returns the user's own quotas after the change.
    pub async fn change_quotas(&self, change: &QuotaChange) -> Result<UserQuotas, Error> {
        let request = Request::post(&["admin", "quotas"]).json(change);
        Ok(self.call(&request).await?)
    }

    /// Returns the budgets of the node that answers, with the amounts that one user holds there, or the largest users.
    pub async fn quota_usage(&self, user: Option<&str>) -> Result<QuotaUsage, Error> {
        let request = Request::get(&["admin", "quotas", "usage"]).query_opt("user", user);
        Ok(self.call(&request).await?)
    }
}
