# Two more services, which answer a request with a random line that they have synced to their volume.
x-receipts: &receipts
  image: ${PROBE_IMAGE}
  pull_policy: never
  restart: always
  init: true
  command:
    - sh
    - -ec
    - |
      mkdir -p /www/cgi-bin
      cat > /www/cgi-bin/write <<'END'
      #!/bin/sh -e
      cat > /dev/null
      read name < /proc/sys/kernel/random/uuid
      echo $$name >> /data/$$(hostname).receipt
      sync /data/$$(hostname).receipt /data
      printf 'Content-Length: 36\r\n\r\n%s' $$name
      END
      chmod +x /www/cgi-bin/write
      exec httpd -f -h /www
services:
  # The tests' own clients write to the database too.
  db:
    environment: {POSTGRES_PASSWORD: only-for-tests}
    ports: ["5432:5432"]
  writer:
    environment: {PGPASSWORD: only-for-tests}
  block:
    <<: *receipts
    volumes: ["block:/data"]
  shared:
    <<: *receipts
    volumes: ["shared:/data"]
    deploy: {replicas: 2}
volumes:
  block: {x-argosy: {size: 64M}}
  shared: {x-argosy: {storage: shared, size: 64M}}
