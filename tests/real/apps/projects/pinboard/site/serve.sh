finish_job() {
    if [ -e /dev/shm/job ]; then
        read -r seconds entry < /dev/shm/job
        sleep "$seconds"
        psql -c "insert into entries values ('$entry')"
    fi
    exit 0
}
trap finish_job TERM
trap 'exec tail /dev/zero' USR1  # a memory leak

cat /proc/sys/kernel/random/uuid > /dev/shm/run
busybox httpd -f -p 8080 -h /site &
wait
