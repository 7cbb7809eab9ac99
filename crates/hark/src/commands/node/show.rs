//! Output tables of `hark node list` and `hark status`.

use std::time::Duration;

use http_api::{ClusterAnswer, NodeAnswer};
use model::NodeId;
use terminal::output::Table;
use terminal::text::ID_DIGITS_MIN;
use terminal::time::{now, rough};
use terminal::units::Size;

pub(in crate::commands) fn nodes_table(cluster: &ClusterAnswer) -> Table {
    table_at(cluster, now())
}

pub(in crate::commands) fn cluster_rows(cluster: &ClusterAnswer) -> [(&'static str, String); 3] {
    let id = cluster.cluster.as_deref().unwrap_or("none yet");
    let controller = match cluster.controller {
        Some(id) => format!("node {}, term {}", cluster.node_label(id), cluster.term),
        None if !cluster.has_majority => "none without a majority of the voters".to_owned(),
        None => "none is known".to_owned(),
    };
    [
        ("cluster", format!("{id}, revision {}", cluster.revision)),
        ("controller", controller),
        ("id", format!("{} ({})", cluster.id, corner(cluster))),
    ]
}

fn corner(cluster: &ClusterAnswer) -> String {
    let own = cluster.node(cluster.id);
    own.map_or_else(
        || NodeId(cluster.id).binary(ID_DIGITS_MIN).to_string(),
        |node| node.corner.clone(),
    )
}

fn table_at(cluster: &ClusterAnswer, now: i64) -> Table {
    let has_names = cluster.nodes.iter().any(|node| node.name.is_some());
    let mut header = vec![
        "ID",
        "CORNER",
        "LIVENESS",
        "SINCE",
        "RTT",
        "ROLE",
        "STATE",
        "DISK",
        "VERSION",
        "NEIGHBOURS",
        "HTTP",
        "PEER",
        "RACK",
    ];
    if has_names {
        header.insert(1, "NAME");
    }
    let has_encryption = cluster.nodes.iter().any(|it| it.encrypted == Some(true));
    header.extend(has_encryption.then_some("ENCRYPTED"));
    let mut table = Table::new(&header);
    for node in &cluster.nodes {
        let round_trip = match node.round_trip_us {
            _ if node.id == cluster.id => "here".to_owned(),
            Some(micros) => round_trip(micros),
            None => "-".to_owned(),
        };
        let mut row = vec![
            node.id.to_string(),
            node.corner.clone(),
            node.liveness.to_string(),
            since(node.since, now),
            round_trip,
            role(node),
            state(node),
            disk(node),
            node.version.clone().unwrap_or_else(|| "-".to_owned()),
            neighbours(node, cluster),
            node.http.clone(),
            node.peer.clone(),
            node.rack.clone().unwrap_or_else(|| "-".to_owned()),
        ];
        if has_names {
            row.insert(1, node.name.clone().unwrap_or_else(|| "-".to_owned()));
        }
        row.extend(has_encryption.then(|| encrypted(node).to_owned()));
        table.row(row);
    }
    table
}

fn since(since: i64, now: i64) -> String {
    if since <= 0 {
        return "-".to_owned();
    }
    // The node's clock may be ahead of the local clock.
    let elapsed = u64::try_from(now.saturating_sub(since)).unwrap_or(0);
    format!("{} ago", rough(Duration::from_millis(elapsed)))
}

fn round_trip(micros: u64) -> String {
    format!("{}.{} ms", micros / 1000, micros % 1000 / 100)
}

fn role(node: &NodeAnswer) -> String {
    if node.controller {
        "controller".to_owned()
    } else {
        node.role.to_string()
    }
}

fn state(node: &NodeAnswer) -> String {
    let fenced = if node.fenced { ", fenced" } else { "" };
    format!("{}{fenced}", node.state)
}

fn disk(node: &NodeAnswer) -> String {
    match (node.health.as_deref(), node.disk) {
        (Some("disk_full"), _) => "full".to_owned(),
        (Some("stopped"), _) => "stopped".to_owned(),
        (_, Some(disk)) => format!("{} free", Size(disk.free_bytes)),
        (_, None) => "-".to_owned(),
    }
}

const fn encrypted(node: &NodeAnswer) -> &'static str {
    match node.encrypted {
        Some(true) => "yes",
        Some(false) => "no",
        None => "-",
    }
}

fn neighbours(node: &NodeAnswer, cluster: &ClusterAnswer) -> String {
    let label = |id: &u16| {
        cluster
            .node_name(*id)
            .map_or_else(|| id.to_string(), str::to_owned)
    };
    let labels: Vec<String> = node.neighbours.iter().map(label).collect();
    match labels.is_empty() {
        true => "-".to_owned(),
        false => labels.join(","),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http_api::DiskAnswer;

    use super::*;

    fn node(id: u16) -> NodeAnswer {
        NodeAnswer {
            id,
            name: None,
            corner: NodeId(id).binary(3).to_string(),
            liveness: "alive".into(),
            since: 1_000,
            round_trip_us: Some(u64::from(id) * 1_234),
            version: (id != 2).then(|| "0.2.0".to_owned()),
            health: None,
            disk: None,
            encrypted: None,
            controller: false,
            role: "voter".into(),
            state: "active".into(),
            fenced: false,
            neighbours: vec![id ^ 1],
            peer: format!("10.0.0.{id}:7946"),
            http: format!("10.0.0.{id}:7070"),
            rack: None,
            slot: u32::from(id),
            incarnation: 1,
        }
    }

    fn cluster() -> ClusterAnswer {
        let controller = NodeAnswer {
            controller: true,
            health: Some("disk_full".into()),
            rack: Some("a".into()),
            ..node(3)
        };
        let with_disk = NodeAnswer {
            disk: Some(DiskAnswer {
                used_bytes: 0,
                free_bytes: 5 << 30,
            }),
            ..node(2)
        };
        let down = NodeAnswer {
            liveness: "down".into(),
            fenced: true,
            state: "draining".into(),
            round_trip_us: None,
            since: 0,
            neighbours: Vec::new(),
            role: "learner".into(),
            ..node(4)
        };
        ClusterAnswer {
            id: 2,
            cluster: Some("c0ffee".into()),
            controller: Some(3),
            term: 7,
            revision: 42,
            free_id: Some(0),
            voters_changing: false,
            has_majority: true,
            silent_voters: Vec::new(),
            nodes: vec![with_disk, controller, down],
        }
    }

    #[test]
    fn each_node_has_its_row() {
        expect![[r#"
            ID  CORNER  LIVENESS  SINCE      RTT     ROLE        STATE             DISK           VERSION  NEIGHBOURS  HTTP           PEER           RACK
            2   010     alive     1m 5s ago  here    voter       active            5.00 GiB free  -        3           10.0.0.2:7070  10.0.0.2:7946  -
            3   011     alive     1m 5s ago  3.7 ms  controller  active            full           0.2.0    2           10.0.0.3:7070  10.0.0.3:7946  a
            4   100     down      -          -       learner     draining, fenced  -              0.2.0    -           10.0.0.4:7070  10.0.0.4:7946  -"#]]
        .assert_eq(&table_at(&cluster(), 66_000).text());
    }

    #[test]
    fn the_cluster_has_its_rows() {
        let rows = |cluster: &ClusterAnswer| {
            let rows = cluster_rows(cluster).map(|(name, value)| format!("{name}: {value}"));
            rows.join("\n")
        };
        expect![[r#"
            cluster: c0ffee, revision 42
            controller: node 3, term 7
            id: 2 (010)"#]]
        .assert_eq(&rows(&cluster()));
        let alone = ClusterAnswer {
            cluster: None,
            controller: None,
            nodes: Vec::new(),
            ..cluster()
        };
        expect![[r#"
            cluster: none yet, revision 42
            controller: none is known
            id: 2 (010)"#]]
        .assert_eq(&rows(&alone));
    }

    #[test]
    fn a_clock_that_is_ahead_does_no_harm() {
        assert_eq!(since(5_000, 1_000), "0s ago");
        assert_eq!(since(i64::MAX, i64::MIN), "0s ago");
    }
}
