//! Stages the acks of transactions in a queue, and ends them.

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
        match self
            .call(Request::Stage(
                transaction,
                leases.map_err(GroupError::Lease)?,
            ))
            .await?
        {
            QueueReply::Answered(results) => results
                .into_iter()
                .collect::<Result<(), _>>()
                .map_err(GroupError::Lease),
            _ => Err(crate::error::stopping()),
        }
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
