# An application behind its own Caddy, which gets its certificates from an ACME server.
services:
  caddy:
    image: caddy:2
    restart: unless-stopped
    ports: ["80:80", "443:443", "443:443/udp"]
    environment:
      DOMAINS: ${DOMAINS:-blog.test}
      ACME_DIRECTORY: ${ACME_DIRECTORY:?}
    volumes:
      - ./Caddyfile:/etc/caddy/Caddyfile:ro
      - ./acme-root.pem:/etc/caddy/acme-root.pem:ro
      - caddy_data:/data
    depends_on: [app]
  app:
    image: argosy.test/musl:1
    command: [httpd, -f, -p, "8000", -h, /www]
    init: true
    restart: unless-stopped
    expose: ["8000"]
    volumes:
      - ./www:/www:ro
      - posts:/data
volumes:
  caddy_data:
  posts:
