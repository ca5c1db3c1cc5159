# Example: makes Grafana load Argosy's dashboard.  Goes to /etc/grafana/provisioning/dashboards/;
# sites.json and argosy.json go to the folder named below.
apiVersion: 1

providers:
  - name: argosy
    folder: Argosy
    type: file
    disableDeletion: false
    updateIntervalSeconds: 30
    allowUiUpdates: false
    options:
      path: /var/lib/grafana/dashboards/argosy
