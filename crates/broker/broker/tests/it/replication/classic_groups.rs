//! Classic members in a cluster: forwarding, failover and rights.

use std::time::Duration;

use broker::{ClassicGroupError, Client, CommittedOffset, OffsetError, PartitionMap};
use groups::consumer_protocol::{
    decode_assignment, decode_subscription, encode_assignment, encode_subscription,
};
use groups::{Assignment, GroupName, JoinRequest, MemberFence, MemberSubscription};
use model::{ErrorCode, NodeId, PartitionIndex};

use super::Replicas;
use crate::access::ann;
use crate::any_node::spread;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{offset, three_replicas, topic};

const FIRST: PartitionIndex = PartitionIndex(0);

/// Joins as the only member, and takes partition 0 of each topic.
async fn join(
    client: &Client,
    group: &GroupName,
    topics: &[&str],
) -> Result<MemberFence, ClassicGroupError> {
    let topics = || topics.iter().map(|name| topic(name));
    let joining = client.classic_join(JoinRequest {
        group: group.clone(),
        member: None,
        instance: None,
        client: "app".into(),
        host: "".into(),
        session_timeout: Duration::from_secs(120),
        rebalance_timeout: Duration::from_secs(120),
        subscription: MemberSubscription::ByClient {
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), encode_subscription(&topics().collect()))],
            topics: [].into(),
        },
        member_id_required: false,
    });
    let joined = joining.await?;
    let fence = MemberFence {
        member: joined.member.clone(),
        instance: None,
        generation: joined.generation,
    };
    let own = encode_assignment(&topics().map(|name| (name, [FIRST].into())).collect());
    let synced = client.classic_sync(groups::SyncRequest {
        group: group.clone(),
        fence: fence.clone(),
        protocol: None,
        assignments: vec![(joined.member, own.clone())],
    });
    assert_eq!(synced.await?.assignment, Assignment::Opaque(own));
    Ok(fence)
}

fn first_partitions<T: Clone>(topics: &[&str], value: &T) -> PartitionMap<T> {
    let rows = |name: &&str| (topic(name), [(FIRST, value.clone())].into());
    PartitionMap(topics.iter().map(rows).collect())
}

fn seven() -> CommittedOffset {
    CommittedOffset {
        offset: offset(7),
        leader_epoch: Some(model::LeaderEpoch(2)),
        metadata: "note".into(),
    }
}

/// Returns a group that `node` coordinates.
async fn group_of(client: &Client, node: NodeId) -> GroupName {
    let names = Vec::from_iter((0..200).map(|number| format!("g{number}")));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let nodes = client.group_coordinators(&names).await;
    let at = nodes.iter().position(|it| *it == Ok(node)).unwrap();
    names[at].parse().unwrap()
}

fn code<T>(result: Result<T, ClassicGroupError>) -> Option<ErrorCode> {
    match result {
        Err(ClassicGroupError::Failed(error)) => Some(error.code()),
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn any_node_serves_a_member_and_only_the_coordinator_lists_its_group() {
    let (_hub, nodes) = Hub::of(2).await;
    let near = &nodes[0].broker;
    let far = &nodes[1].broker;
    spread(&nodes, "t", 2).await;
    let group = group_of(near, nodes[1].id).await;
    until_applied(&nodes).await;
    let fence = join(near, &group, &["t"]).await.unwrap();
    let offsets = first_partitions(&["t"], &Some(seven()));
    let failures = near.commit_offsets(group.clone(), Some(fence), offsets);
    assert_eq!(failures.await, Ok(PartitionMap::default()));
    for node in [near, far] {
        let found = node.committed_offsets(group.clone(), None, false).await;
        assert_eq!(found, Ok(first_partitions(&["t"], &Ok(seven()))));
        let described = node.classic_group(group.clone()).await.unwrap();
        assert_eq!(&*described.members[0].client, "app");
        let members = node.group(group.as_str()).await.unwrap().members;
        assert_eq!(members[0].partitions, [(topic("t"), vec![FIRST])]);
    }
    assert_eq!(near.local_groups().await.unwrap(), []);
    assert_eq!(far.local_groups().await.unwrap()[0].group, group);
}

#[tokio::test(start_paused = true)]
async fn a_member_and_its_commits_outlive_the_coordinator() {
    let cluster = Replicas::new(3, Some(3), three_replicas()).await;
    let client = &cluster.nodes[0].broker;
    let group = "g".parse().unwrap();
    let name = client.topic_names().remove(0);
    client.group_coordinators(&["g"]).await.remove(0).unwrap();
    until_applied(&cluster.nodes).await;
    let fence = join(client, &group, &[name.as_str()]).await.unwrap();
    let offsets = first_partitions(&[name.as_str()], &Some(seven()));
    let committed = client.commit_offsets(group.clone(), Some(fence.clone()), offsets);
    committed.await.unwrap();
    let first = cluster.replicated_coordinator().await;
    cluster.hub.set_down(first, true);
    let other = &cluster.node(cluster.other_than(first)).broker;
    assert_eq!(other.classic_heartbeat(group.clone(), fence).await, Ok(()));
    let found = other.committed_offsets(group, None, false).await.unwrap();
    assert_eq!(found.get(&name, FIRST), Some(&Ok(seven())));
}

#[tokio::test(start_paused = true)]
async fn classic_group_requests_are_limited_by_the_clients_rights() {
    let (_hub, nodes) = Hub::of(1).await;
    let owner = &nodes[0].broker;
    let group: GroupName = "g".parse().unwrap();
    let other: GroupName = "other".parse().unwrap();
    let both = ["hidden", "t"];
    for name in both {
        spread(&nodes, name, 1).await;
    }
    join(owner, &other, &both).await.unwrap();
    let fence = Some(join(owner, &group, &both).await.unwrap());
    let offsets = || first_partitions(&both, &Some(seven()));
    let committed = owner.commit_offsets(group.clone(), fence.clone(), offsets());
    committed.await.unwrap();
    let rules = ["allow ann read group g", "allow ann read topic t"];
    let ann = ann(owner, owner, &rules).await;

    let denied = first_partitions(&["hidden"], &OffsetError::Denied);
    let failures = ann.commit_offsets(group.clone(), fence, offsets()).await;
    assert_eq!(failures, Ok(denied));
    let all = ann.committed_offsets(group.clone(), None, false).await;
    assert_eq!(all, Ok(first_partitions(&["t"], &Ok(seven()))));
    let unseen = ["absent", "hidden"];
    let named = ann.committed_offsets(group.clone(), Some(first_partitions(&unseen, &())), false);
    let denied = first_partitions(&unseen, &Err(OffsetError::Denied));
    assert_eq!(named.await, Ok(denied));
    let member = ann
        .classic_group(group.clone())
        .await
        .unwrap()
        .members
        .remove(0);
    let subscribed = decode_subscription(&member.metadata).unwrap().topics;
    assert_eq!(subscribed, [topic("t")].into());
    let Assignment::Opaque(assigned) = member.assignment else {
        panic!("{member:?}");
    };
    assert_eq!(decode_assignment(&assigned).unwrap().len(), 1);
    assert_eq!(ann.local_groups().await.unwrap().len(), 1);

    let found = ann.group_coordinators(&["other"]).await.remove(0);
    let refusals = [
        code(found.map_err(Into::into)),
        code(join(&ann, &other, &["t"]).await),
        code(ann.classic_group(other.clone()).await),
        code(ann.committed_offsets(other.clone(), None, false).await),
        code(ann.commit_offsets(other, None, offsets()).await),
        code(
            ann.delete_offsets(group, first_partitions(&["t"], &()))
                .await,
        ),
    ];
    assert_eq!(refusals, [Some(ErrorCode::NotAuthorized); 6]);
}
