apiVersion: 1

providers:
  - name: argosy
    folder: Argosy
    type: file
    options:
      path: /etc/grafana/dashboards
