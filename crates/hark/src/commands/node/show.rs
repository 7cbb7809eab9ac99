//! Output tables of `hark node list` and `hark status`.

use http_api::{ClusterAnswer, ConfinementAnswer, NodeAnswer};
use model::NodeId;
use terminal::output::Table;
use terminal::text::{ID_DIGITS_MIN, joined, or_dash, yes_or_no};
use terminal::time::{ago, now};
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
    let has_edges = cluster.nodes.iter().any(|it| it.edge.is_some());
    header.extend(has_edges.then_some("UNSENT"));
    let has_confined = !cluster.confinements.is_empty();
    if has_confined {
        header.extend(["TOPICS", "USERS"]);
    }

    let mut table = Table::new(&header);
    for node in &cluster.nodes {
        let round_trip = if node.id == cluster.id {
            "here".to_owned()
        } else {
            or_dash(node.round_trip_us.map(round_trip))
        };
        let mut row = vec![
            node.id.to_string(),
            node.corner.clone(),
            node.liveness.to_string(),
            or_dash(since(node).map(|time| ago(time, now))),
            round_trip,
            role(node),
            state(node),
            disk(node),
            or_dash(node.version.as_ref()),
            neighbours(node, cluster),
            node.http.clone(),
            or_dash(node.edge.is_none().then_some(&node.peer)),
            or_dash(node.rack.as_ref()),
        ];

        if has_names {
            row.insert(1, or_dash(node.name.as_ref()));
        }
        row.extend(has_encryption.then(|| or_dash(node.encrypted.map(yes_or_no))));
        row.extend(has_edges.then(|| or_dash(node.edge.and_then(|it| it.unsent_messages))));
        if has_confined {
            let confinement = cluster.confinements.iter().find(|it| it.node == node.id);
            row.extend(confinement.map_or_else(|| ["*", "*"].map(str::to_owned), patterns));
        }
        table.row(row);
    }

    add_awaited(&mut table, &header, cluster);
    table
}

/// Adds a row for each node that has a confinement in the catalog, but has not joined yet.
fn add_awaited(table: &mut Table, header: &[&str], cluster: &ClusterAnswer) {
    for awaited in cluster
        .confinements
        .iter()
        .filter(|it| cluster.node(it.node).is_none())
    {
        let cells = header.iter().take(header.len() - 2).map(|it| match *it {
            "ID" => awaited.node.to_string(),
            "LIVENESS" => "awaited".to_owned(),
            _ => "-".to_owned(),
        });
        table.row(cells.chain(patterns(awaited)));
    }
}

fn patterns(confinement: &ConfinementAnswer) -> [String; 2] {
    [&confinement.topics, &confinement.users]
        .map(|it| or_dash((!it.is_empty()).then(|| it.join(","))))
}

fn since(node: &NodeAnswer) -> Option<i64> {
    let last_seen = node
        .edge
        .filter(|_| node.liveness == "away")
        .and_then(|it| it.last_seen);
    last_seen.or_else(|| (node.since > 0).then_some(node.since))
}

fn round_trip(micros: u64) -> String {
    format!("{}.{} ms", micros / 1000, micros % 1000 / 100)
}

fn role(node: &NodeAnswer) -> String {
    if node.controller {
        "controller".to_owned()
    } else if node.edge.is_some() {
        "edge".to_owned()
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
        (Some("disk_slow"), _) => "slow".to_owned(),
        (Some("stopped"), _) => "stopped".to_owned(),
        (_, Some(disk)) => format!("{} free", Size(disk.free_bytes)),
        (_, None) => "-".to_owned(),
    }
}

fn neighbours(node: &NodeAnswer, cluster: &ClusterAnswer) -> String {
    let label = |id: &u16| {
        cluster
            .node_name(*id)
            .map_or_else(|| id.to_string(), str::to_owned)
    };
    let labels = node.neighbours.iter().map(label);
    or_dash((labels.len() > 0).then(|| joined(labels, ",")))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http_api::DiskAnswer;

    use super::*;
    use crate::commands::node::testing::{self, node};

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
        testing::cluster(vec![with_disk, controller, down])
    }

    #[test]
    fn the_node_table_has_one_row_for_each_node() {
        expect![[r#"
            ID  CORNER  LIVENESS  SINCE      RTT     ROLE        STATE             DISK           VERSION  NEIGHBOURS  HTTP           PEER           RACK
            2   010     alive     1m 5s ago  here    voter       active            5.00 GiB free  -        3           10.0.0.2:7070  10.0.0.2:7946  -
            3   011     alive     1m 5s ago  3.7 ms  controller  active            full           0.2.0    2           10.0.0.3:7070  10.0.0.3:7946  a
            4   100     down      -          -       learner     draining, fenced  -              0.2.0    -           10.0.0.4:7070  10.0.0.4:7946  -"#]]
        .assert_eq(&table_at(&cluster(), 66_000).text());
    }

    #[test]
    fn the_cluster_summary_shows_the_cluster_the_controller_and_the_node_id() {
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
}
