global:
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: repram
    # Grafana assumes this interval. With Prometheus's default of 1m, the panels that show rates stay empty.
    scrape_interval: 15s
    metrics_path: /v1/metrics
    # Discovers the pods from deploy/kubernetes in the "default" namespace. Outside Kubernetes, use:
    # static_configs: [{ targets: ["node-a.example:8080"] }]
    dns_sd_configs: [{ names: [_gossip._tcp.repram-nodes.default.svc.cluster.local] }]
