//! The response to an NDJSON publish whose lines succeed or fail separately.

use serde::{Deserialize, Serialize};

use crate::lists::{LeaseResults, list};
use crate::{ErrorBody, Receipt, ScheduleReceipt};

/// The response to `POST /topics/{topic}/records?each=true`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LineResults {
    /// One entry for each line that is not blank, in order.
    #[serde(deserialize_with = "list::<LeaseResults, _, _>")]
    pub results: Vec<LineResult>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum LineResult {
    /// The message is on disk.
    Published { receipt: Receipt },
    /// The delayed message is on disk.
    Scheduled { receipt: ScheduleReceipt },
    /// The error that `/publish` would return for this message.
    Failed { error: ErrorBody },
}
