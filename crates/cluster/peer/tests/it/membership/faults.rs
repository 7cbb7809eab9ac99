//! Faults that must not mark healthy nodes down: pauses, partitions, packet loss and one-way links.

use std::time::Duration;

use model::{Incarnation, NodeId};
use peer::membership::{Input, Liveness, SwimTimings};

use super::clusters::{SEEDS, clusters_of_five, formed, secs};
use super::net::Net;

#[test]
fn a_short_pause_marks_no_node_down() {
    for mut net in clusters_of_five() {
        let since = net.now;
        net.pause(3);
        net.run(Duration::from_millis(1500));
        net.resume(3);
        net.run(secs(30));
        net.assert_no_false_downs(since, &[], &[]);
        assert!(net.all_see_all());
    }
}

#[test]
fn a_long_pause_marks_only_the_paused_node_down_until_it_resumes() {
    for mut net in clusters_of_five() {
        let since = net.now;
        net.pause(3);
        net.until_down(3, secs(6));
        net.run(secs(20));
        net.resume(3);
        let took = net.run_until("back", secs(15), Net::all_see_all);
        assert!(took < secs(12), "seed {}: {took:?}", net.seed);
        net.run(secs(20));
        net.assert_no_false_downs(since, &[3], &[]);
        assert!(net.swim(3).counters().late > 0);
    }
}

#[test]
fn a_partition_heals() {
    for mut net in clusters_of_five() {
        net.partition(&[&[0, 1], &[2, 3, 4]]);
        net.run_until("apart", secs(15), |net| {
            net.see_down(2..5, 0..2) && net.see_down(0..2, 2..5)
        });
        net.run(secs(60));
        net.heal();
        let healed_at = net.now;
        let took = net.run_until("healed", secs(30), Net::all_see_all);
        assert!(took < secs(15), "seed {}: {took:?}", net.seed);
        net.run(secs(60));
        // No node marks a node on its own side of the partition down.
        let downs = net.false_downs(healed_at, &[], &[]);
        let same_side = |by: usize, of: NodeId| (by < 2) == (of.0 < 2);
        assert!(
            !downs.iter().any(|s| same_side(s.by, s.of)),
            "seed {}: {downs:?}",
            net.seed
        );
        assert!(net.all_see_all());
    }
}

#[test]
fn an_isolated_node_marks_no_node_down_when_it_returns() {
    for mut net in clusters_of_five() {
        let since = net.now;
        net.partition(&[&[0], &[1, 2, 3, 4]]);
        net.run(secs(40));
        assert!(net.see_down(0..1, 1..5));
        assert!(net.see_down(1..5, 0..1));
        net.heal();
        let took = net.run_until("healed", secs(30), Net::all_see_all);
        assert!(took < secs(10), "seed {}: {took:?}", net.seed);
        net.run(secs(30));
        net.assert_no_false_downs(since, &[0], &[0]);
        assert!(
            (1..5).all(|p| net.swim(p).me().renewals == 0),
            "no other node had to rejoin"
        );
    }
}

/// The outage is long enough for node 0 to suspect its peers, but too short for node 0 to be declared down.
#[test]
fn a_short_receive_outage_marks_no_node_down() {
    for mut net in clusters_of_five() {
        let since = net.now;
        (1..5).for_each(|from| net.cut(from, 0));
        net.run(Duration::from_millis(1300));
        net.heal();
        net.run(secs(30));
        net.assert_no_false_downs(since, &[], &[]);
        assert!(net.all_see_all());
    }
}

/// Isolated nodes reset their state when they rejoin. Even if all survivors do so, they must not forget the dead node.
#[test]
fn a_crash_during_a_total_partition_is_detected_by_all_survivors() {
    for seed in 0..60 {
        let mut net = formed(3, seed);
        net.partition(&[&[0], &[1], &[2]]);
        net.kill(2);
        net.run(Duration::from_millis(2_000 + 100 * seed));
        net.heal();
        let took = net.until_down(2, secs(60));
        assert!(took < secs(20), "seed {}: {took:?}", net.seed);
        net.run(secs(20));
        assert!(net.all_see_all());
    }
}

#[test]
fn a_node_that_cannot_receive_does_not_gossip_its_suspicions() {
    for mut net in clusters_of_five() {
        let since = net.now;
        (1..5).for_each(|from| net.cut(from, 0));
        net.run(secs(60));
        assert!(net.see_down(1..5, 0..1));
        net.assert_no_false_downs(since, &[0], &[0]);
        let suspected = net.observations.iter().find(|observation| {
            let among_the_rest = observation.by != 0 && observation.of != NodeId(0);
            observation.at > since.after(secs(1))
                && among_the_rest
                && observation.liveness != Liveness::Alive
        });
        // The first second is exempt: a probe in flight at the cut may still lead to a gossiped suspicion.
        assert_eq!(suspected, None, "its suspicions are not gossiped");
        net.heal();
        net.run_until("healed", secs(20), Net::all_see_all);
        net.run(secs(20));
        net.assert_no_false_downs(since, &[0], &[0]);
    }
}

/// Simulates a firewall that allows only TCP.
#[test]
fn membership_falls_back_to_tcp_when_udp_is_blocked() {
    for mut net in clusters_of_five() {
        let since = net.now;
        let lost = |net: &Net, by: usize| {
            let rows = net.swim(by).rows();
            rows.iter().filter(|row| row.are_datagrams_lost).count()
        };
        net.lose_datagrams_of(0);
        net.run_until("noticed", secs(60), |net| {
            lost(net, 0) == 4 && lost(net, 3) == 1
        });
        net.run(secs(60));
        net.assert_no_false_downs(since, &[], &[]);
        assert!(net.all_see_all());
        net.kill(4);
        net.until_down(4, secs(10));
        net.heal();
        net.run_until("datagrams are back", secs(30), |net| {
            (0..4).all(|by| (0..4).all(|of| !net.swim(by).rows()[of].are_datagrams_lost))
        });
        net.run(secs(20));
        net.assert_no_false_downs(since, &[4], &[]);
    }
}

#[test]
fn a_cluster_without_datagrams_forms_and_heals() {
    for seed in SEEDS {
        let mut net = Net::new(3, SwimTimings::LAN, seed);
        let lose = |net: &mut Net| (0..3).for_each(|process| net.lose_datagrams_of(process));
        lose(&mut net);
        net.run_until("all see all", secs(15), Net::all_see_all);
        net.partition(&[&[0], &[1, 2]]);
        net.run_until("apart", secs(20), |net| net.see_down(1..3, 0..1));
        net.run(secs(20));
        net.heal();
        lose(&mut net);
        net.run_until("healed", secs(30), Net::all_see_all);
        let since = net.now;
        net.run(secs(60));
        net.assert_no_false_downs(since, &[], &[]);
    }
}

/// On Debian, a host resolves its own name to 127.0.1.1.
#[test]
fn a_wrong_advertised_address_is_ignored() {
    for seed in SEEDS {
        let mut net = Net::new(0, SwimTimings::LAN, seed);
        net.own_address = Some("127.0.1.1:7946".parse().unwrap());
        net.set_nodes((0..3).map(NodeId).collect());
        for node in 0..3 {
            net.start(NodeId(node), Incarnation(1));
        }
        net.spread_member_list();
        net.run_until("all see all", secs(5), Net::all_see_all);
        let since = net.now;
        net.run(secs(60));
        net.assert_no_false_downs(since, &[], &[]);
        let mut rows = (0..3).flat_map(|process| net.swim(process).rows());
        assert!(rows.all(|row| !row.are_datagrams_lost));
    }
}

#[test]
fn a_node_that_cannot_send_stays_down_without_flapping() {
    for mut net in clusters_of_five() {
        let since = net.now;
        (1..5).for_each(|to| net.cut(0, to));
        net.run(secs(40));
        assert!(net.see_down(1..5, 0..1));
        net.assert_no_false_downs(since, &[0], &[0]);
        let quiet_since = net.now;
        net.run(secs(200));
        let seen = net.observations.iter().find(|observation| {
            observation.at > quiet_since
                && observation.of == NodeId(0)
                && observation.liveness != Liveness::Down
        });
        assert_eq!(seen, None, "seed {}: it does not come and go", net.seed);
        net.heal();
        net.run_until("healed", secs(20), Net::all_see_all);
        net.run(secs(20));
        net.assert_no_false_downs(since, &[0], &[0]);
    }
}

#[test]
fn one_cut_link_marks_no_node_down() {
    for mut net in clusters_of_five() {
        let since = net.now;
        net.cut(0, 1);
        net.run(secs(120));
        net.heal();
        net.cut(2, 3);
        net.cut(3, 2);
        net.run(secs(120));
        net.assert_no_false_downs(since, &[], &[]);
    }
}

#[test]
fn packet_loss_marks_no_node_down() {
    for mut net in clusters_of_five() {
        let since = net.now;
        net.loss_permille = 20;
        net.run(secs(600));
        net.assert_no_false_downs(since, &[], &[]);
        assert!((0..5).all(|p| net.swim(p).me().renewals == 0));
    }
}

#[test]
fn a_distant_node_stays_alive_and_leaves_its_slow_link_free() {
    for mut net in clusters_of_five() {
        let since = net.now;
        net.slow_down(4);
        net.loss_permille = 50;
        net.run(secs(20));
        let before = net.traffic(4);
        net.run(secs(200));
        net.assert_no_false_downs(since, &[], &[]);
        let after = net.traffic(4);
        let sent = after.bytes + after.call_bytes - before.bytes - before.call_bytes;
        assert!(sent / 200 < 1_200, "{} B/s", sent / 200);
        net.kill(1);
        net.run_until("a near node is down", secs(8), |it| it.see_down(2..4, 1..2));
        net.kill(4);
        net.until_down(4, secs(25));
    }
}

#[test]
fn a_pause_does_not_delay_the_detection_of_a_crash() {
    for mut net in clusters_of_five() {
        net.pause(1);
        net.run(Duration::from_millis(1_800));
        net.resume(1);
        net.run(Duration::from_millis(50));
        net.kill(1);
        net.until_down(1, secs(8));
    }
}

#[test]
fn the_failure_grace_covers_a_pause_but_not_an_exit() {
    for seed in SEEDS {
        let profile = SwimTimings {
            failure_grace: secs(10),
            ..SwimTimings::LAN
        };
        let mut net = Net::new(5, profile, seed);
        net.run_until("all see all", secs(15), Net::all_see_all);
        let since = net.now;
        // A refused connection alone proves nothing.
        net.input(0, Input::Exited(NodeId(3)));
        net.pause(3);
        net.run(secs(10));
        net.resume(3);
        net.run(secs(30));
        net.assert_no_false_downs(since, &[], &[]);

        net.kill(3);
        net.run_until("suspected", secs(5), |net| {
            net.all_see(NodeId(3), Liveness::Suspected)
        });
        net.input(0, Input::Exited(NodeId(3)));
        assert_eq!(net.liveness(0, NodeId(3)), Liveness::Down);
    }
}
