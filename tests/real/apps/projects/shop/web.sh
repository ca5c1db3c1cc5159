set -e
if [ "$EDITION" = broken ]; then echo "this edition cannot start" >&2; exit 3; fi
exec probe serve 80 "first-script,$EDITION,$(cat /run/secrets/key)"
