//! Controller election when nodes are killed, paused and restarted. The node with the highest id is preferred.

use std::time::{Duration, Instant};

use sorted::SortedSet;

use super::{create_topic, has_topic};
use crate::fixtures::{Cluster, SHORT_FAILURE_TIMEOUT, Signal};
use crate::until;

const PAUSE_DURATION: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_controller_is_elected_after_each_kill_and_pause() {
    let cluster = Cluster::new(5).with_failure_timeout(SHORT_FAILURE_TIMEOUT);
    let mut cluster = cluster.started().await;
    let first = cluster.agreed().await.unwrap();
    create_topic(cluster.node((first + 1) % 5), "before", 5).await;

    kill_and_restart(&mut cluster, first).await;
    // Pause node 4, the preferred controller, so that another node leads until the end of the test.
    pause_and_resume(&mut cluster, 4).await;
    let controller = cluster.agreed().await.unwrap();
    pause_and_resume(&mut cluster, (controller + 1) % 5).await;
    let controller = cluster.agreed().await.unwrap();
    pause_and_resume(&mut cluster, controller).await;
    for member in &cluster.nodes {
        assert!(has_topic(member, "before").await);
    }
    // The highest id takes over once that node has been stable for 30 s.
    until("the highest id leads", async || {
        cluster.agreed().await.unwrap() == 4
    })
    .await;
}

async fn kill_and_restart(cluster: &mut Cluster, victim: usize) {
    cluster.node(victim).kill();
    let died = Instant::now();
    another_leads(cluster, victim).await;
    eprintln!(
        "a controller {:?} after the death of the last",
        died.elapsed()
    );
    create_topic(cluster.any().unwrap(), "between", 5).await;
    eprintln!("a topic {:?} after it", died.elapsed());
    cluster.agreed().await.unwrap();

    cluster.node(victim).up().await.unwrap();
    cluster.agreed().await.unwrap();
    assert!(has_topic(cluster.node(victim), "between").await);
}

async fn pause_and_resume(cluster: &mut Cluster, victim: usize) {
    let topic = format!("while-{victim}-is-held");
    cluster.node(victim).signal(Signal::STOP).unwrap();
    let since = Instant::now();
    let others = others(victim);
    another_leads(cluster, victim).await;
    let other = *others.first().unwrap();
    create_topic(cluster.node(other), &topic, 5).await;
    // The pause must last its full duration; there is no condition to poll.
    tokio::time::sleep(PAUSE_DURATION.saturating_sub(since.elapsed())).await;
    cluster.node(victim).signal(Signal::CONT).unwrap();
    cluster.agreed().await.unwrap();
    assert!(has_topic(cluster.node(victim), &topic).await);
}

async fn another_leads(cluster: &mut Cluster, victim: usize) {
    for id in others(victim) {
        let member = cluster.node(id);
        until("another one leads", async || {
            let status = member.status().await.unwrap();
            let controller = status.cluster.controller.map(usize::from);
            controller.is_some_and(|controller| controller != victim)
        })
        .await;
    }
}

fn others(victim: usize) -> SortedSet<usize> {
    (0..5).filter(|id| *id != victim).collect()
}
