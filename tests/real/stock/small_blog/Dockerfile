FROM scratch
COPY busybox /bin/
COPY post /www/cgi-bin/
