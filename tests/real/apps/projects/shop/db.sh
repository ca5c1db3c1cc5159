# /cgi-bin/schema lists the migrations that have run, and first adds the one in its query.
mkdir -p /www/cgi-bin
cat > /www/cgi-bin/schema <<'END'
#!/bin/sh
printf '%s' "$QUERY_STRING" >> /data/schema
printf 'Content-Type: text/plain\r\n\r\n'
cat /data/schema
END
chmod +x /www/cgi-bin/schema
sleep 1
exec httpd -f -h /www
