# Prometheus' scrape configuration for Argosy.  As it stands it watches the cluster that
# 'argosy up' runs on this machine; see deploy/README.md for how to start it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: argosy
    # The rules and the dashboard tell clusters apart by this label: one value per cluster.
    static_configs:
      - targets: ["127.0.0.1:4001", "127.0.0.1:4002", "127.0.0.1:4003"]
        labels:
          cluster: local

    # Real hosts: name the HTTP listener of each (its 'client' address) instead of the above.
    # It must be bound to an address that Prometheus reaches; on any other than a
    # loopback or docker0 address use 'client-tls' with 'scheme: https' and a tls_config here, or
    # 'insecure = true'.  /metrics is served under any host name.
    #
    #   static_configs:
    #     - targets: ["node1.example:4001", "node2.example:4001", "node3.example:4001"]
    #       labels:
    #         cluster: production
    #
    # Hosts that come and go: keep the list in a file that Prometheus follows without a
    # restart, and write it anew when 'argosy machine list --json' changes.  Its content is
    # [{"targets": ["node1.example:4001"], "labels": {"cluster": "production"}}].
    #
    #   file_sd_configs:
    #     - files: [argosy-*.json]
