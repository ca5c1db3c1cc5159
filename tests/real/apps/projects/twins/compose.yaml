x-server: &server
  image: argosy.test/musl:1
  command: [httpd, -f, -h, /etc]
  restart: always
  stop_grace_period: 1s

services:
  plain:
    image: argosy.test/musl:1
    command: [httpd, -f, -h, /etc]
    init: true
    ports: ["8300:80"]
  stored:
    <<: *server
    image: twins-checked
    build: image
    command: [sh, -ec, "chown 7 /m/rules; sed -i s/allow/deny/ /m/rules; echo >> /etc/resolv.conf; exec httpd -f -h /etc"]
    ports: ["127.0.0.1:8301:80", "8302:80/udp"]
    expose: ["81"]
    env_file: settings.env
    environment: {EMPTY: "", DB_PASSWORD: made-up-too}
    labels: {team: shop}
    volumes:
      - rows:/m/rows
      - {type: volume, source: rows, target: /m/view, read_only: true}
      - /m/unnamed
      - ./data:/m/data
      - ./conf:/m/conf:ro
      - ./motd:/m/motd
      - /etc/twins:/m/path
    secrets: [token]
    configs: [{source: rules, target: /m/rules}]
    healthcheck: {test: [CMD, "true"], interval: 5s}
  confined:
    <<: *server
    user: "1000:1000"
    group_add: ["20"]
    working_dir: /www
    read_only: true
    tmpfs: [/m/memory, "/m/small:size=1m,mode=700,uid=1000"]
    volumes: [{type: tmpfs, target: /m/long, tmpfs: {size: 2m}}, "own:/m/own"]
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 64m
    mem_reservation: 16m
    cpus: 0.5
    cpu_shares: 512
    pids_limit: 100
    shm_size: 8m
    oom_score_adj: 100
    ulimits: {nofile: {soft: 512, hard: 1024}}
    sysctls: {net.core.somaxconn: 256}
  named:
    <<: *server
    hostname: box
    domainname: corp.test
    extra_hosts: ["printer:10.77.0.250"]
    devices: ["/dev/null:/dev/sink"]
    stop_signal: SIGINT
    tty: true
    stdin_open: true
    logging: {driver: local}
  copies:
    <<: *server
    restart: unless-stopped
    deploy: {replicas: 2}
  offline:
    <<: *server
    network_mode: none
  outside:
    <<: *server
    command: [sleep, infinity]
    network_mode: host

volumes: {rows: {}, own: {}}
secrets: {token: {file: ./token}}
configs: {rules: {content: allow}}
