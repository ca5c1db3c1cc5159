# A primary and a replica. Patroni gets only the store's address, for the API that API names: ETCD or ETCD3.
x-member: &member
  image: patroni:3
  restart: always
  command: [sh, -c, 'PATRONI_${API}_URL=$$ARGOSY_ENDPOINT exec patroni /etc/patroni.yml']
  expose: [5432, 8008]
  volumes: ["./patroni.yml:/etc/patroni.yml:ro"]
  healthcheck: {test: [CMD, pg_isready, -h, localhost], interval: 5s, start_period: 10m}
  x-argosy:
    keys: ["/service/ write"]

services:
  first:
    <<: *member
    environment:
      PATRONI_SCOPE: ${API}
      PATRONI_NAME: first
      PATRONI_RESTAPI_CONNECT_ADDRESS: first:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: first:5432
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: ["node.hostname == ${FIRST}"]}
  second:
    <<: *member
    depends_on:
      first: {condition: service_healthy}
    environment:
      PATRONI_SCOPE: ${API}
      PATRONI_NAME: second
      PATRONI_RESTAPI_CONNECT_ADDRESS: second:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: second:5432
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: ["node.hostname == ${SECOND}"]}
