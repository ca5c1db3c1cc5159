# A database that avoids the only voter, and a client that notes each commit.
x-base: &base
  image: localhost/postgres:15
  restart: always
  environment: {POSTGRES_PASSWORD: only-for-tests, PGPASSWORD: only-for-tests, PGUSER: postgres}

services:
  db:
    <<: *base
    user: postgres
    volumes: ["data:/var/lib/postgresql/data"]
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: [node.labels.pool == data]}

  client:
    <<: *base
    command:
      - sh
      - -c
      - |
        while :; do
          printf %s 'insert into orders values (gen_random_uuid()) returning id \watch 0.1' |
            psql -qAt 'host=db tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1'
          sleep 1
        done >>/tmp/acknowledged
    tmpfs: [/var/lib/postgresql/data]
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: [node.hostname == h1]}

volumes:
  data:
