#!/bin/sh
cat >/dev/null
[ "$QUERY_STRING" = look ] || echo visit >>/data/visits
printf 'Content-Type: text/plain\r\n\r\n%s edition, %s visits\n' "$EDITION" "$(grep -c visit /data/visits)"
