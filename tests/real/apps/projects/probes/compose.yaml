# A range of network settings, for tests/real/apps/differential/test_networks.py.
x-base: &base
  image: argosy.test/glibc:1
  restart: always
  init: true
services:
  web:
    <<: *base
    command: probe serve 80 web
    networks: [default, database]
    ports: ["8081:80", "127.0.0.1:8082:80"]
  named:
    <<: *base
    command: probe serve 80 named
    container_name: fixed-name
    hostname: box
    domainname: corp.test
    extra_hosts: ["printer:10.77.0.250", "machine:host-gateway"]
    networks:
      default:
        aliases: [nick, api.corp.test]
      back:
  hidden:
    <<: *base
    command: probe serve 80 hidden
    networks: [back]
  glibc:
    <<: *base
    command: sleep 9999
    dns_search: wild.test
    dns_opt: ["attempts:3"]
  musl:
    <<: *base
    image: argosy.test/musl:1
    command: sleep 9999
    dns_search: wild.test
  vpn:
    <<: *base
    cap_add: [NET_ADMIN]
    hostname: tunnel
    # Like a VPN client, it keeps only the container's own subnet outside the tunnel.
    command: sh -c "ip route add unreachable 0.0.0.0/1; ip route add unreachable 128.0.0.0/1; exec probe serve 81 vpn"
  torrent:
    <<: *base
    network_mode: service:vpn
    command: probe serve 80 torrent
  tunneled:
    <<: *base
    cap_add: [NET_ADMIN]
    command: sh -c "ip route add unreachable 0.0.0.0/1; ip route add unreachable 128.0.0.0/1; exec sleep 9999"
networks:
  back:
    internal: true
  database:
    external: true
    name: probes-db_default
