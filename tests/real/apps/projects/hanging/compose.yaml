# A web server that can be frozen. After the file /data/dirty is created, it serves only once that is removed.
services:
  web:
    image: ${IMAGE}
    command:
      - sh
      - -c
      - |
        trap 'echo graceful >> /data/stops; exit 0' TERM
        while [ -e /data/dirty ]; do sleep 0.2; done
        echo hello > /data/index.html
        httpd -f -p 80 -h /data &
        echo $$! > /data/pid
        wait
    volumes: [data:/data]
    stop_grace_period: 2m
    healthcheck: {test: [CMD, sh, -c, "grep -q 'State:.[RSD]' /proc/$$(cat /data/pid)/status"], interval: 500ms, retries: 3, start_period: 30s, timeout: 10s}
  client:
    image: ${IMAGE}
    command: [sleep, "99999"]
    stop_signal: SIGKILL
    depends_on: {web: {condition: service_healthy}}
volumes: {data: {}}
