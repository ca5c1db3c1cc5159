# Only the port of "public" may be open to other machines.
x-server: &server
  image: argosy.test/musl:1
  init: true
  restart: always
  command: [sh, -c, "echo private > /tmp/index.html; exec httpd -f -p 6379 -h /tmp"]
  deploy: {update_config: {monitor: 1s}}
services:
  admin:
    <<: *server
    ports: ["6101:6379"]
    x-argosy: {route: "admin.test,tls=none,allow=192.0.2.0/24"}
  search:
    <<: *server
    ports: ["0.0.0.0:6102:6379"]
    networks: [back]
    x-argosy: {route: "search.test,tls=none"}
  cache:
    <<: *server
    ports: ["6103:6379"]
  public:
    <<: *server
    ports: ["0.0.0.0:6104:6379"]
networks:
  back: {internal: true}
