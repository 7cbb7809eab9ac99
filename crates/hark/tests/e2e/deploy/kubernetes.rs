//! The manifests match the Kubernetes schema, and their settings start a node.

use serde_json::Value;

use crate::deploy::shell::Shell;

const PYTHON: &str = "\"$ROOT\"/target/python/bin";
const MANIFESTS: &str = "\"$ROOT\"/deploy/kubernetes/hark.yaml";

fn shell() -> Option<Shell> {
    let probe = format!("{PYTHON}/kubernetes-validate --help");
    Shell::with(&["curl"])?.probed("kubernetes-validate", &probe)
}

#[test]
fn the_manifests_match_the_kubernetes_schema() {
    let Some(shell) = shell() else {
        return;
    };
    let validate = format!("{PYTHON}/kubernetes-validate --strict");
    let printed = shell.ok(&format!("{validate} {MANIFESTS}"));
    assert_eq!(
        printed.matches("passed for resource").count(),
        4,
        "{printed}"
    );
    let mistyped =
        format!("sed s/readinessProbe/readyProbe/ {MANIFESTS} >wrong.yaml; {validate} wrong.yaml");
    assert_ne!(shell.run(&mistyped).code, 0);
}

/// Replaces the volumes with local directories, and the addresses with those of a single node on loopback.
#[test]
fn a_node_starts_with_the_manifest_settings_and_the_documented_secrets() {
    let Some(mut shell) = shell() else {
        return;
    };
    let to_json =
        "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(sys.stdin))[-1]))";
    let set = shell.json(&format!("{PYTHON}/python -c '{to_json}' <{MANIFESTS}"));
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    let here = shell.ok("pwd");
    let help = shell.ok("hark serve --help");
    for variable in container["env"].as_array().unwrap() {
        let name = variable["name"].as_str().unwrap();
        assert!(
            name == "NAMESPACE" || help.contains(&format!("{name}=")),
            "{name}"
        );
        if let Some(path) = variable["value"].as_str().filter(|it| it.starts_with('/')) {
            shell.set(name, format!("{here}{path}"));
        }
    }
    let variables = container["env"].as_array().unwrap();
    let kafka = variables.iter().find(|it| it["name"] == "HARK_KAFKA");
    let kafka = kafka.unwrap()["value"].as_str().unwrap();
    let on_free_ports = kafka.replace("0.0.0.0:9092", "127.0.0.1:0");
    shell.set("HARK_KAFKA", on_free_ports.replace(":9094=", ":0="));
    shell.set("HARK_MQTT", "127.0.0.1:0");
    let manual = include_str!("../../../../../docs/deploy.md");
    let secrets = manual
        .split("```")
        .find(|it| it.contains("kubectl create secret"))
        .unwrap();
    shell.ok(&format!("{KUBECTL}\n{secrets}\nchmod 440 etc/hark/*/*"));
    let http = format!("127.0.0.1:{}", crate::fixtures::free_port().unwrap());
    let _node = shell.begin(&format!(
        "hark serve --http {http} --peer-address 127.0.0.1:0 >log 2>&1"
    ));
    for probe in ["startupProbe", "readinessProbe", "livenessProbe"] {
        let path = container[probe]["httpGet"]["path"].as_str().unwrap();
        shell.until(&format!("cat log >&2; curl -fsS 'http://{http}{path}'"));
    }
    shell.until(&format!(
        "curl -fsS --cacert hark-cluster/ca.crt -u \"$(cat admin.login)\" https://{http}/status"
    ));
    let status = shell.json(&format!("hark status --output json --server {http}"));
    assert_eq!(status["login"], Value::from("required"));
    shell.until("test $(grep -c 'listening for Kafka clients' log) = 2");
}

/// A fake `kubectl` that copies the files of the secret `hark-NAME` to `etc/hark/NAME`.
const KUBECTL: &str = r#"kubectl() {
    [ "$2" = secret ] || return 0
    dir=etc/hark/${4#hark-}
    mkdir -p $dir
    for option in "${@:5}"; do
        case $option in
        --cert=*) cp ${option#*=} $dir/tls.crt ;;
        --key=*) cp ${option#*=} $dir/tls.key ;;
        --from-file=*=*) option=${option#*=} && cp ${option#*=} $dir/${option%=*} ;;
        --from-file=*) cp ${option#*=}/* $dir ;;
        esac
    done
}"#;
