//! The quotas of users.

use http_api::QuotasAnswer;

use crate::{Client, Error, QuotaChange, QuotaUsage, Request, UserQuotas};

impl Client {
    /// Returns the quotas that have been set. A caller without the right to describe the cluster gets only its own
    /// quotas and the defaults.
    pub async fn quotas(&self) -> Result<Vec<UserQuotas>, Error> {
        let answer: QuotasAnswer = self.call(&Request::get(&["admin", "quotas"])).await?;
        Ok(answer.quotas)
    }

    /// Sets and removes the quotas of one user, or the default quotas if the user is `*`. Returns the user's own quotas
    /// after the change.
    pub async fn change_quotas(&self, change: &QuotaChange) -> Result<UserQuotas, Error> {
        let request = Request::post(&["admin", "quotas"]).json(change);
        Ok(self.call(&request).await?)
    }

    /// Returns the resource limits of the node that responds, and how much of each `user` uses there. If `user` is
    /// `None`, reports the users who use the most.
    pub async fn quota_usage(&self, user: Option<&str>) -> Result<QuotaUsage, Error> {
        let request = Request::get(&["admin", "quotas", "usage"]).query_opt("user", user);
        Ok(self.call(&request).await?)
    }
}
