//! The alert rules and the dashboard, with a real Prometheus that scrapes real nodes.

use serde_json::{Value, json};
use sorted::SortedSet;

use crate::deploy::shell::{Shell, until};
use crate::fixtures::{Cluster, Process, free_port};

const RULES: &str = include_str!("../../../../../deploy/prometheus/alerts.yml");
const DASHBOARD: &str = include_str!("../../../../../deploy/grafana/hark.json");

fn shell() -> Option<Shell> {
    Shell::with(&["prometheus", "promtool", "openssl", "curl"])
}

#[test]
fn the_alert_rules_pass_their_promtool_tests() {
    let Some(shell) = shell() else {
        return;
    };
    shell.ok("cd \"$ROOT\"/deploy/prometheus; promtool check config prometheus.yml; promtool test rules alerts.test.yml");
}

/// Series with every label that the dashboard selects or groups by. `@` marks a label of the metric.
const LABELLED_SERIES: [&str; 22] = [
    r#"hark_cluster_nodes{@liveness="alive""#,
    r#"hark_cluster_nodes{@liveness="down""#,
    r#"hark_group_lag{@group="g",@topic="t",@partition="0""#,
    r#"hark_group_lag{@group="g",@topic="t",@partition="1""#,
    r#"hark_group_lag{@group="g",@topic="u",@partition="0""#,
    r#"hark_group_lag{@group="h",@topic="t",@partition="0""#,
    r#"hark_queue_backlog{@queue="q""#,
    r#"hark_queue_backlog{@queue="r""#,
    r#"hark_queue_open_messages{@queue="q",@state="ready""#,
    r#"hark_queue_open_messages{@queue="q",@state="leased""#,
    r#"hark_queue_open_messages{@queue="r",@state="ready""#,
    r#"hark_mqtt_disconnects_total{@reason="normal""#,
    r#"hark_mqtt_disconnects_total{@reason="taken_over""#,
    r#"hark_mqtt_refusals_total{@packet="connect",@reason="quota""#,
    r#"hark_mqtt_refusals_total{@packet="connect",@reason="bad_login""#,
    r#"hark_mqtt_refusals_total{@packet="publish",@reason="quota""#,
    r#"hark_node_disk_free_bytes{@node="0""#,
    r#"hark_node_disk_free_bytes{@node="1""#,
    r#"hark_http_requests_total{@status="200""#,
    r#"hark_http_requests_total{@status="404""#,
    r#"hark_store_wait_seconds_total{@for="disk""#,
    r#"hark_store_waits_total{@for="disk""#,
];

#[test]
fn panels_are_unaffected_when_target_labels_collide_with_metric_labels() {
    let Some(shell) = shell() else {
        return;
    };
    let of_target = [
        "liveness",
        "group",
        "topic",
        "partition",
        "queue",
        "state",
        "node",
        "status",
        "for",
        "packet",
        "reason",
    ];
    let of_target = of_target.map(|label| format!("{label}=\"x\"")).join(",");
    let series = (1..).zip(LABELLED_SERIES).flat_map(|(step, series)| {
        let plain = series.replace('@', "");
        let renamed = series.replace('@', "exported_");
        [
            format!("{plain},job=\"plain\"}}"),
            format!("{renamed},{of_target},job=\"renamed\"}}"),
        ]
        .map(|series| json!({"series": series, "values": format!("0+{step}x10")}))
    });
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().unwrap());
    let checks = targets.map(|target| {
        let query = target["expr"].as_str().unwrap().replace("$instance", ".*");
        let query = query.replace("$__rate_interval", "5m");
        let [plain, renamed] = ["plain", "renamed"].map(|job| query.replace("$job", job));
        let differ = |how| format!("{how}({plain}) != ({how}({renamed}) or vector(0))");
        let expr = format!("{} or {}", differ("count"), differ("sum"));
        json!({"expr": expr, "eval_time": "10m", "exp_samples": []})
    });
    let test = json!({
        "interval": "1m",
        "input_series": Vec::from_iter(series),
        "promql_expr_test": Vec::from_iter(checks),
    });
    shell.write("test.json", &json!({"tests": [test]}).to_string());
    shell.ok("promtool test rules test.json");
}

#[test]
fn node_faults_raise_their_alerts_and_every_panel_has_data() {
    let Some(mut shell) = shell() else {
        return;
    };
    let mut cluster = cluster(&shell);
    shell.set("HARK_SERVER", cluster.node(0).http);
    let _prometheus = prometheus(&mut shell, &cluster);
    shell.ok("hark topic create t -p 3; hark topic create single -p 3 --rf 1; hark pub t first; hark sub t -g g -n 1 >/dev/null");
    // The backlog of this queue must not keep the alert for consumer groups firing.
    shell.until(
        r#"curl -fsS $HARK_SERVER/admin/groups -d '{"name":"q","kind":"queue","topic":"t"}'"#,
    );
    alerts_become(&shell, &["CertificateExpiresSoon"]);

    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    for target in panels.flat_map(|panel| panel["targets"].as_array().unwrap()) {
        let expression = target["expr"].as_str().unwrap();
        let filled = expression
            .replace("$job", "hark")
            .replace("$instance", ".*");
        until_figures(&shell, &filled.replace("$__rate_interval", "1m"));
    }
    // Check that every metric in the rules exists, including those of alerts that this test does not trigger.
    let words = RULES.split(|it: char| !it.is_ascii_lowercase() && it != '_');
    for metric in SortedSet::from_iter(words.filter(|it| it.starts_with("hark_"))) {
        until_figures(&shell, metric);
    }
    let almost_full = RULES
        .split_once("HarkDiskAlmostFull")
        .unwrap()
        .1
        .split_once("expr: |")
        .unwrap()
        .1;
    until_figures(&shell, almost_full.split_once("< 0.15").unwrap().0);

    shell.ok("seq 2000 | hark pub t");
    let mut expected = vec!["CertificateExpiresSoon", "GroupFallsBehind"];
    alerts_become(&shell, &expected);
    shell.ok("hark sub t -g g --until end >/dev/null");
    cluster.node(2).kill();
    expected.pop();
    expected.extend([
        "NodeDown",
        "NodeUnreachable",
        "PartitionsUnavailable",
        "PartitionsUnderReplicated",
    ]);
    alerts_become(&shell, &expected);
    cluster.node(1).kill();
    expected.push("NoController");
    alerts_become(&shell, &expected);
    cluster.node(0).kill();
    alerts_become(&shell, &["ClusterUnreachable", "NodeUnreachable"]);
}

/// Starts three nodes whose certificate expires in a week.
fn cluster(shell: &Shell) -> Cluster {
    shell.ok("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7 -subj /CN=localhost -keyout key -out cert");

    let [cert, key] = ["cert", "key"].map(|name| shell.path(name).display().to_string());
    let cluster = Cluster::new(3).with_options(&["--tls-cert", &cert, "--tls-key", &key]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(cluster.started())
}

fn prometheus(shell: &mut Shell, cluster: &Cluster) -> Process {
    let config =
        include_str!("../../../../../deploy/prometheus/prometheus.yml").replace("15s", "500ms");
    let config = (8000..)
        .zip(&cluster.nodes)
        .fold(config, |config, (port, node)| {
            config.replace(&format!("localhost:{port}"), &node.http.to_string())
        });
    shell.write(
        "prometheus.yml",
        &config.replace(", \"localhost:8003\"", ""),
    );
    shell.write(
        "alerts.yml",
        &RULES.replace("[5m] offset 5m", "[2s] offset 2s"),
    );
    shell.ok("sed -i -E 's/for: [0-9]+m/for: 1s/' alerts.yml");
    shell.set("PROMETHEUS", format!("127.0.0.1:{}", free_port().unwrap()));
    let options =
        "--config.file prometheus.yml --storage.tsdb.path data --web.listen-address $PROMETHEUS";
    let process = shell.begin(&format!("prometheus {options} >log 2>&1"));
    shell.until("curl -fsS $PROMETHEUS/-/ready");
    process
}

fn query(shell: &Shell, expression: &str) -> Vec<Value> {
    shell.write("query", expression);
    let answer = shell.json("curl -fsS --data-urlencode query@query $PROMETHEUS/api/v1/query");
    answer["data"]["result"].as_array().unwrap().clone()
}

fn until_figures(shell: &Shell, expression: &str) {
    until(expression, || {
        query(shell, expression).is_empty().then_some("nothing")
    });
}

/// Waits until exactly the expected alerts fire. Disk alerts depend on the host, and are ignored.
fn alerts_become(shell: &Shell, expected: &[&str]) {
    let expected = SortedSet::from_iter(expected.iter().map(|name| format!("Hark{name}")));
    until(&format!("{expected:?}"), || {
        let firing = query(
            shell,
            r#"ALERTS{alertstate="firing", alertname!~"HarkDisk.*"}"#,
        );
        let names = firing
            .iter()
            .map(|it| it["metric"]["alertname"].as_str().unwrap().to_owned());
        Some(SortedSet::from_iter(names)).filter(|names| *names != expected)
    });
}
