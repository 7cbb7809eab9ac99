//! Simulated clusters that form, and whose nodes crash, leave and restart.

use std::time::Duration;

use model::{Incarnation, NodeId};
use peer::membership::{Liveness, SwimTimings};

use super::clusters::{SEEDS, clusters_of_five, formed, secs};
use super::net::Net;

#[test]
fn a_cluster_forms_within_two_seconds_and_stays_stable() {
    for seed in SEEDS {
        for nodes in [1, 2, 3, 5, 9] {
            let mut net = Net::new(nodes, SwimTimings::LAN, seed);
            let took = net.run_until("all see all", secs(5), Net::all_see_all);
            assert!(took < secs(2), "{nodes} nodes: {took:?}");
            let since = net.now;
            net.run(secs(60));
            net.assert_no_false_downs(since, &[], &[]);
            assert!(net.all_see_all());
        }
    }
}

#[test]
fn a_crash_is_detected_among_sixty_four_nodes() {
    let mut net = formed(64, 1);
    let since = net.now;
    net.kill(7);
    let took = net.until_down(7, secs(8));
    assert!(took < secs(6), "{took:?}");
    net.run(secs(30));
    net.assert_no_false_downs(since, &[7], &[]);
}

/// A member is probed twice a second on average, and has two seconds to refute. The worst case is longer, because every
/// node may probe the dead member last.
#[test]
fn all_nodes_detect_a_crash_within_seven_seconds() {
    for nodes in [3, 5, 9] {
        let mut all: Vec<Duration> = SEEDS.map(|seed| kill_one(nodes, seed)).collect();
        all.sort();
        assert!(all[0] > secs(2), "it has time to object: {:?}", all[0]);
        assert!(all[all.len() / 2] < secs(4), "{nodes} nodes: {all:?}");
        assert!(all[all.len() - 1] < secs(7), "{nodes} nodes: {all:?}");
    }
}

/// Kills one node, and returns the time until all nodes see it as down. Asserts that there are no false positives.
fn kill_one(nodes: u16, seed: u64) -> Duration {
    let mut net = formed(nodes, seed);
    let since = net.now;
    net.kill(1);
    let took = net.until_down(1, secs(10));
    net.run(secs(20));
    net.assert_no_false_downs(since, &[1], &[]);
    took
}

#[test]
fn simultaneous_crashes_of_four_of_nine_nodes_are_detected() {
    for seed in SEEDS {
        let mut net = formed(9, seed);
        let since = net.now;
        let dead = [0, 1, 2, 3];
        (0..4).for_each(|process| net.kill(process));
        net.run_until("down", secs(15), |net| {
            dead.iter()
                .all(|node| net.all_see(NodeId(*node), Liveness::Down))
        });
        net.run(secs(20));
        net.assert_no_false_downs(since, &dead, &[]);
    }
}

#[test]
fn a_node_that_leaves_is_down_at_once() {
    for mut net in clusters_of_five() {
        net.leave(2);
        let took = net.until_down(2, secs(3));
        assert!(took < secs(1), "{took:?}");
    }
}

#[test]
fn equal_seeds_give_equal_traces() {
    let trace = |seed| {
        let mut net = Net::new(9, SwimTimings::LAN, seed);
        net.loss_permille = 100;
        net.run(secs(20));
        net.kill(3);
        net.pause(4);
        net.partition(&[&[0, 1], &[2, 5, 6, 7, 8]]);
        net.run(secs(20));
        net.heal();
        net.resume(4);
        net.start(NodeId(3), Incarnation(2));
        net.run(secs(20));
        net.observations
    };
    let first = trace(7);
    assert!(first.len() > 100);
    assert_eq!(first, trace(7));
    assert_ne!(first, trace(8));
}

#[test]
fn a_restarted_node_is_known_by_its_new_incarnation() {
    for mut net in clusters_of_five() {
        // Restart once before the failure is detected, and once after.
        for (incarnation, wait) in [(2, Duration::from_millis(300)), (3, secs(10))] {
            let mut running = net.running().into_iter();
            let process = running.find(|p| net.swim(*p).me().node == NodeId(4));
            net.kill(process.unwrap());
            net.run(wait);
            net.start(NodeId(4), Incarnation(incarnation));
            net.spread_member_list();
            net.run_until("known", secs(10), |net| {
                net.running().iter().all(|p| {
                    let rows = net.swim(*p).rows();
                    let row = rows.iter().find(|row| row.id == NodeId(4)).unwrap();
                    row.incarnation == Some(Incarnation(incarnation))
                        && row.liveness == Liveness::Alive
                })
            });
            net.run(secs(20));
            assert!(net.all_see_all());
        }
    }
}

#[test]
fn the_earlier_of_two_processes_with_one_id_is_refused() {
    for mut net in clusters_of_five() {
        let since = net.now;
        let later = net.start(NodeId(2), Incarnation(2));
        net.spread_member_list();
        let took = net.run_until("refused", secs(60), |net| net.is_refused(2));
        assert!(took < secs(5), "seed {}: {took:?}", net.seed);
        net.kill(2);
        net.run(secs(30));
        assert!(!net.is_refused(later));
        assert!(net.all_see_all());
        net.assert_no_false_downs(since, &[2], &[]);
    }
}

#[test]
fn an_old_process_that_wakes_up_late_is_refused() {
    for mut net in clusters_of_five() {
        net.pause(2);
        net.run(secs(10));
        let later = net.start(NodeId(2), Incarnation(2));
        net.spread_member_list();
        net.run(secs(30));
        let since = net.now;
        net.resume(2);
        net.run_until("refused", secs(20), |net| net.is_refused(2));
        net.kill(2);
        net.run(secs(30));
        assert!(!net.is_refused(later));
        net.assert_no_false_downs(since, &[], &[2]);
    }
}

#[test]
fn unlisted_nodes_are_ignored() {
    let mut net = formed(3, 1);
    net.set_nodes(vec![NodeId(0), NodeId(1)]);
    net.run(secs(20));
    assert!(net.swim(0).counters().unlisted > 0);
    for process in [0, 1] {
        let rows = net.swim(process).rows();
        assert!(rows.iter().map(|row| row.id.0).eq([0, 1]));
    }
    let sent = net.traffic(0).datagrams;
    net.kill(1);
    net.run(secs(20));
    assert!(net.traffic(0).datagrams > sent, "it looks for the other");
    net.set_nodes(vec![NodeId(0), NodeId(1), NodeId(2)]);
    net.run_until("heard again", secs(20), |net| {
        net.liveness(0, NodeId(2)) == Liveness::Alive
    });
}
