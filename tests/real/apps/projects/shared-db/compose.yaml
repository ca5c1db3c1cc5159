# A database for other projects, which join this one's default network.
services:
  redis:
    image: redis:7
    pull_policy: never
    command: [redis-server, --appendonly, "yes", --appendfsync, always, --protected-mode, "no"]
    restart: unless-stopped
    volumes:
      - data:/data
volumes:
  data:
