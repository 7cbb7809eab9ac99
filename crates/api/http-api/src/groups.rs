//! Consumer groups, for people and monitoring.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::lists::{Away, Commits, Groups, Members, Uncommitted, assignment, list};

/// `GET /admin/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsAnswer {
    /// By name.
    #[serde(deserialize_with = "list::<Groups, _, _>")]
    pub groups: Vec<GroupAnswer>,
    /// Coordinators that do not answer: their groups are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Away, _, _>")]
    pub unavailable: Vec<SilentCoordinatorAnswer>,
}

/// A node whose groups are missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SilentCoordinatorAnswer {
    /// Its number; null when no node coordinates these groups at the moment.
    pub node: Option<u16>,
    /// Why, for people.
    pub reason: String,
}

/// One group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupAnswer {
    /// Its name.
    pub name: String,
    /// `empty`, `preparing_rebalance`, `completing_rebalance` or `stable`.
    pub state: Cow<'static, str>,
    /// The last completed rebalance.
    pub generation: u32,
    /// Who is in it.
    #[serde(deserialize_with = "list::<Members, _, _>")]
    pub members: Vec<GroupMemberAnswer>,
    /// What it has finished.
    #[serde(deserialize_with = "list::<Commits, _, _>")]
    pub commits: Vec<GroupCommitAnswer>,
    /// Partitions that it reads and never committed; `offset` is where it begins there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Uncommitted, _, _>")]
    pub uncommitted: Vec<GroupCommitAnswer>,
    /// How many messages it has not finished; null when that is not known of some partition.
    #[serde(default)]
    pub lag: Option<u64>,
    /// When it last committed something; left out of lists, and when no node remembers it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_commit: Option<i64>,
}

/// One member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMemberAnswer {
    /// Its id.
    pub member_id: String,
    /// Its name, if it gave one.
    pub consumer: Option<String>,
    /// Its partitions by topic.
    #[serde(deserialize_with = "assignment")]
    pub assignment: BTreeMap<String, Vec<u32>>,
    /// Address and port that it connects from; left out of lists, and when no node remembers it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// When it last polled or committed; left out with `client`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_heard: Option<i64>,
    /// Whether two programs use its name at the same time, and both get its messages; left out of lists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shared: bool,
}

/// How far a group is in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupCommitAnswer {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// The next offset the group will read.
    pub offset: u64,
    /// One past the last message; left out while the partition's leader does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<u64>,
    /// Messages between them; null while the partition's leader does not answer.
    pub lag: Option<u64>,
    /// Why that is not known, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
