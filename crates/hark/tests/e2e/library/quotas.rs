//! Administration of quotas.

use hark_client::QuotaChange;

use super::{soon, start};

#[tokio::test]
async fn quotas_are_changed_and_listed() {
    let (_dir, _node, client) = start().await;
    let mut change = QuotaChange {
        user: "ann".to_owned(),
        ..QuotaChange::default()
    };
    change.set.groups = Some(3);
    let changed = soon(client.change_quotas(&change)).await.unwrap();
    assert_eq!(changed.limits, change.set);
    assert_eq!(soon(client.quotas()).await.unwrap(), [changed]);
    let usage = soon(client.quota_usage(Some("ann"))).await.unwrap();
    assert!(usage.users.is_empty());
    assert!(usage.budgets.iter().any(|it| it.name == "queues"));
}
