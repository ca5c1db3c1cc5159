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

    # Real hosts: run 'argosy cluster metrics on --allow ADDRESS' with the address of this Prometheus, and
    # replace static_configs with the following.  Each machine lists all of them, with the label 'cluster'.
    #
    #   http_sd_configs:
    #     - url: http://node1.example:9701/targets
    #     - url: http://node2.example:9701/targets
