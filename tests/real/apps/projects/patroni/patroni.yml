restapi:
  listen: 0.0.0.0:8008
bootstrap:
  dcs: {}
  initdb: [no-sync]
postgresql:
  listen: 0.0.0.0:5432
  data_dir: /var/lib/postgresql/data
  pgpass: /tmp/pgpass
  pg_hba: [local all all trust, host all all all trust, host replication all all trust]
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
