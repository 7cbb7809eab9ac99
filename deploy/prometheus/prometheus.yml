# Prometheus for the four nodes of compose.yaml. Give each cluster a job of its own: the rules and the dashboard group by it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: hark
    static_configs:
      - targets: ["localhost:8000", "localhost:8001", "localhost:8002", "localhost:8003"]
    # With users and TLS:
    # scheme: https
    # tls_config: { ca_file: /etc/prometheus/hark-ca.crt }
    # authorization: { credentials_file: /etc/prometheus/hark.token }
