//! Stages a transaction's acks in a queue, and applies or drops them when the transaction ends.

use broker_api::error::{GroupError, QueueError};
use groups::GroupName;
use model::limits::TAKE_RECORDS_MAX;
use queue::{Lease, QueueReply, Request};
use wire::transaction::{Outcome, Transaction};

use super::QueueHost;

impl QueueHost {
    pub(crate) async fn stage(
        &self,
        transaction: Transaction,
        leases: &[String],
    ) -> Result<(), GroupError> {
        if leases.len() > TAKE_RECORDS_MAX {
            return Err(QueueError::TooManyLeases.into());
        }
        let leases: Result<Vec<Lease>, _> = leases.iter().map(|it| it.parse()).collect();
        let request = Request::Stage(transaction, leases.map_err(GroupError::Lease)?);
        let QueueReply::Answered(results) = self.call(request).await? else {
            return Err(crate::error::stopping());
        };
        let staged: Result<(), _> = results.into_iter().collect();
        staged.map_err(GroupError::Lease)
    }

    pub(crate) async fn end_transaction(
        &self,
        transaction: Transaction,
        outcome: Outcome,
    ) -> Result<(), GroupError> {
        self.call(Request::EndTransaction(transaction, outcome))
            .await
            .map(drop)
    }

    pub(crate) fn transactions(&self) -> Vec<(GroupName, Transaction)> {
        let transactions = self.state.lock().queue.transactions().into_iter();
        transactions.map(|it| (self.name.clone(), it)).collect()
    }
}
