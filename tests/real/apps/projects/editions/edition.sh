#!/bin/sh
cat >/dev/null
printf 'Content-Type: text/plain\r\nContent-Length: %s\r\n\r\n%s' "${#EDITION}" "$EDITION"
