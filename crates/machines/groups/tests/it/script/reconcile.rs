//! The commands of reconciling members.

use std::fmt::Write;

use groups::{
    Assignor, GroupName, MemberEpoch, PatternMatches, PatternUpdate, ReconcileRequest, Request,
};
use model::TopicName;
use sorted::{SortedMap, SortedSet};

use super::{Script, duration, options};

impl Script {
    pub(super) fn reconcile(
        &self,
        group: GroupName,
        who: &str,
        epoch: &str,
        rest: &[&str],
    ) -> Request {
        let options = options(rest);
        let owned = |list: &&str| {
            list.split_terminator(',')
                .map(|it| self.partition(it))
                .collect()
        };
        let heartbeat = Box::new(ReconcileRequest {
            group,
            member: Some(self.id(who)),
            instance: options.get("instance").map(|it| it.parse().unwrap()),
            epoch: match epoch {
                "join" => MemberEpoch::Joining,
                "leave" => MemberEpoch::Leaving,
                "restart" => MemberEpoch::Restarting,
                epoch => MemberEpoch::Current(epoch.parse().unwrap()),
            },
            client: who.into(),
            host: "10.0.0.1".into(),
            rebalance_timeout: options.get("rebalance").map(|it| duration(it)),
            rack: None,
            assignor: options.get("assignor").map(|_| Assignor::Range),
            names: options.get("topics").map(|it| names(it)),
            pattern: matches(&options),
            owned: options.get("owns").map(owned),
        });
        Request::Reconcile {
            heartbeat,
            handed_over: None,
        }
    }

    pub(super) fn rematch(&self, group: GroupName, who: &str, rest: &[&str]) -> Request {
        Request::Rematch(PatternUpdate {
            group,
            member: self.id(who),
            matches: matches(&options(rest)).unwrap(),
        })
    }

    pub(super) fn print_targets(&mut self, group: &str) {
        let Some(group) = self.coordinator.targets(&group.parse().unwrap()) else {
            return self.trace.push_str("         none\n");
        };
        let state = group.state.as_str();
        let assignor = group.assignor.as_str();
        let mut text = format!(
            "         {state} generation {}, {assignor}\n",
            group.generation
        );
        for member in &group.members {
            let assigned = self.partitions(&member.assigned);
            let target = self.partitions(&member.target);
            let name = self.name(&member.member);
            writeln!(
                text,
                "           {name} epoch {:?} has{assigned}, target{target}",
                member.epoch
            )
            .unwrap();
        }
        self.trace.push_str(&text);
    }
}

fn names(list: &str) -> SortedSet<TopicName> {
    list.split_terminator(',')
        .map(|it| it.parse().unwrap())
        .collect()
}

fn matches(options: &SortedMap<&str, &str>) -> Option<PatternMatches> {
    Some(PatternMatches {
        pattern: (*options.get("pattern")?).into(),
        topics: names(options.get("matches").unwrap_or(&"")),
        revision: 1,
    })
}
