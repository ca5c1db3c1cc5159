services:
  web:
    image: argosy.test/glibc:1
    pull_policy: never
    init: true
    restart: unless-stopped
    command:
      - sh
      - -c
      - |
        echo "started for $COMPOSE_PROJECT_NAME"
        while :; do
          echo "$$ARGOSY_UNIT" | nc -w 1 "$$(ip route | awk '/default/ {print $$3}')" 25 2>/dev/null
          echo >> /tmp/rounds
          sleep 0.5
        done
