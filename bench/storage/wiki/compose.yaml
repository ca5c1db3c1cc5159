x-wiki: &wiki
  image: ${REGISTRY}/mediawiki:${WIKI_VERSION}
  user: www-data
  volumes:
    - uploads:/var/lib/mediawiki/images
    - ./LocalSettings.php:/var/lib/mediawiki/LocalSettings.php:ro
    - ./migrate.sh:/migrate.sh:ro

services:
  web:
    <<: *wiki
    restart: always
    depends_on:
      migrate: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1:8080/api.php?action=query&meta=siteinfo&format=json"]
      interval: 20s
      timeout: 20s
      retries: 5
      start_period: 2m
    x-argosy:
      route: wiki.test,port=8080,tls=none

  jobrunner:
    <<: *wiki
    restart: always
    init: true
    command: php maintenance/runJobs.php --wait
    depends_on:
      migrate: {condition: service_completed_successfully}

  migrate:
    <<: *wiki
    command: sh /migrate.sh
    depends_on:
      database: {condition: service_healthy}

  database:
    image: localhost/mariadb:10
    pull_policy: never
    restart: always
    volumes: ["database:/var/lib/mysql"]
    healthcheck:
      test: [CMD, mariadb, --host=127.0.0.1, --execute=DO 1]
      interval: 20s
      timeout: 20s
      retries: 5
      start_period: 5m

volumes:
  uploads: {x-argosy: {storage: shared, size: 64M}}
  database: {x-argosy: {size: 256M}}
