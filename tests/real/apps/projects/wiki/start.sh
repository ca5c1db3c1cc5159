test -t 1 && echo "on a terminal: [$1] [$DB_PASSWORD] [$DB_URL] [$TITLE]"
exec httpd -f -h /www
