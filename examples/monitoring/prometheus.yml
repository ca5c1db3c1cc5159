global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: argosy
    # The machine that runs this container lists all machines, with the labels 'cluster' and 'instance'.
    http_sd_configs:
      - url: http://_machine.internal:9701/targets
        refresh_interval: 15s
