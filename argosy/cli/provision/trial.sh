#!/bin/sh
# Installs new.deb on trial, and rolls back unless the client confirms it: trial.sh PREVIOUS_VERSION START_SECONDS
#
# It runs as argosy-upgrade.service, and needs neither version of Argosy, nor the client.  After a power cut it
# continues from the file "state".  trial.py is the client's side.
set -u
previous_version=$1 start_s=$2
work=/opt/argosy.upgrade
previous=$work/previous
override=/etc/systemd/system/argosy.service.d/trial.conf
# Seconds for which the new host must hold its lease, for the client's verdict, and for a host that is not on trial.
steady_s=10 verdict_s=90 return_s=120
# The most seconds for which a host may load its store, and the change of its memory, in pages, that shows progress.
loading_s=900 progress_pages=256
why=
cd "$work" || exit

enter() {
    printf '%s %s\n' "$1" "$why" | tee state.new
    sync state.new && mv state.new state && sync .
}

now() { cut -d. -f1 /proc/uptime; }
host_pid() { systemctl show --value --property=MainPID argosy.service; }
# A link to the file in the data directory that every version rewrites whenever the cluster has renewed its lease.
lease() { cksum "$work/lease" 2>&1; }

start_host() {
    seen=$(lease) renewed=$(now) held_since=
    pages=0 progressed=$renewed
    systemctl start argosy.service
    pid=$(host_pid)
    # A host takes this priority only after it has loaded; until then, busy units could delay it beyond its lease.
    [ "$pid" = 0 ] || renice -10 -p "$pid"
}

# A host of any version shows by its memory that it loads a large store.  CPU time would also grow in an endless loop.
note_progress() {
    read -r _ resident _ <"/proc/$pid/statm" || return
    change=$((resident - pages))
    [ "${change#-}" -lt "$progress_pages" ] || pages=$resident progressed=$(now)
}

# The modules load in the first half of the limit, so a host that hangs after that gets no more time.
is_loading() {
    [ -z "$held_since" ] && [ $(($(now) - progressed)) -lt $((limit / 2)) ] && [ $(($(now) - renewed)) -lt "$loading_s" ]
}

# watch_host SECONDS CONDITION...: fails if the process ends first, or does not renew its lease for so long.
watch_host() {
    limit=$1
    shift
    while sleep 0.5; do
        note_progress 2>/dev/null
        if [ "$pid" = 0 ] || [ ! -d "/proc/$pid" ]; then
            fault="has exited"
            return 1
        elif [ "$(lease)" != "$seen" ]; then
            seen=$(lease) renewed=$(now)
            held_since=${held_since:-$renewed}
            "$@" && return
        elif [ $(($(now) - renewed)) -ge "$limit" ] && ! is_loading; then
            fault="has not renewed its lease for $(($(now) - renewed)) s"
            return 1
        fi
    done
}

has_held() { [ $((renewed - held_since)) -ge "$1" ]; }
is_judged() { [ -s verdict ] || has_held $((steady_s + verdict_s)); }

# SYSTEMD_OFFLINE keeps the package's script from restarting the host.
install_package() {
    SYSTEMD_OFFLINE=1 DEBIAN_FRONTEND=noninteractive apt-get install -qy --reinstall --allow-downgrades --no-remove \
        --no-install-recommends -o DPkg::Lock::Timeout=600 -o DPkg::Options::=--force-confold "$work/$1"
}

make_spare() { rm -rf spare.new && cp -al "$previous/opt/argosy" spare.new && mv spare.new spare; }

# The installed package as a tree.  dpkg replaces files by renaming, so hard links keep their content.  /etc is left
# out: dpkg would take the operator's settings for the package's, and overwrite them at the next upgrade.
save_previous() (
    set -e
    rm -rf "$previous" spare
    mkdir -p "$previous/opt" "$previous/DEBIAN"
    cp -al /opt/argosy "$previous/opt/"
    dpkg-query --listfiles argosy | grep -Ev '^/(opt|etc)/' | while read -r file; do
        if [ -f "$file" ]; then
            mkdir -p "$previous${file%/*}"
            cp -a "$file" "$previous$file"
        fi
    done
    for script in $(dpkg-query --control-list argosy | grep -E '^(pre|post)'); do
        cp -a "$(dpkg-query --control-path argosy "$script")" "$previous/DEBIAN/$script"
    done
    dpkg-query --status argosy >status
    awk '/^[^ ]/ { skip = /^(Status|Conffiles|Config-Version):/ } !skip' status >"$previous/DEBIAN/control"
    make_spare
    sync --file-system .
)

is_untouched() {
    [ /opt/argosy/bin/argosy -ef "$previous/opt/argosy/bin/argosy" ] && dpkg-query --status argosy | cmp -s - status
}

try() {
    mkdir -p "${override%/*}"
    printf '[Service]\nEnvironment=ARGOSY_TRIAL_FROM=%s\n' "$previous_version" >"$override" && sync "$override" &&
        systemctl daemon-reload && install_package new.deb >log 2>&1 || {
        why="the package could not be installed"
        is_untouched && finish unchanged
        return 1
    }
    systemctl daemon-reload
    rm log
    enter starting
    systemctl stop argosy.service
    start_host
    if watch_host "$start_s" has_held "$steady_s" && enter healthy && watch_host "$start_s" is_judged; then
        why=$(cat verdict 2>/dev/null || echo "the client has not confirmed it")
        [ "$why" = keep ]
    else
        why="the new host $fault"
        systemctl stop --no-block argosy.service
        systemctl kill --kill-who=main --signal=KILL argosy.service # the lease has no time for an orderly stop
        journalctl --unit=argosy.service --output=cat --lines=12 --no-pager >log
        return 1
    fi
}

end_trial() {
    rm -f "$override"
    rmdir --ignore-fail-on-non-empty "${override%/*}" 2>/dev/null
    systemctl daemon-reload
}

# Only the next host process announces its version, and takes a lease that is short enough to detect failures.
keep() {
    why=
    enter keeping || return
    end_trial
    systemctl stop argosy.service
    start_host
    watch_host "$return_s" has_held 2 && finish kept
    why="after its trial, the new host $fault"
    finish failed
}

# The lease is running out: swap the directory now, and tell dpkg afterwards.
roll_back() {
    enter rolling-back
    rm -rf new.deb rejected
    [ -d spare ] || make_spare || exit
    systemctl stop argosy.service
    mv /opt/argosy rejected
    mv -T spare /opt/argosy
    find "$previous" -path "$previous/opt" -prune -o -name argosy.service -exec cp {} /lib/systemd/system/ \;
    end_trial
    start_host
    outcome=rolled-back
    watch_host "$return_s" has_held 2 || outcome=failed why="$why; after the rollback, the previous host $fault"
    rm -rf rejected
    # apt waits for the lock, but refuses to work after dpkg was interrupted.
    dpkg-deb -Znone --build "$previous" previous.deb &&
        { SYSTEMD_OFFLINE=1 dpkg --install previous.deb || install_package previous.deb; } ||
        outcome=failed why="$why; the previous files are back, but dpkg has not registered them"
    finish "$outcome"
}

finish() {
    enter "$1"
    rm -rf new.deb previous.deb spare "$previous"
    systemctl disable --no-reload argosy-upgrade.service
    rm -f /etc/systemd/system/argosy-upgrade.service
    end_trial
    exit 0
}

state=new
[ -e state ] && read -r state why <state
case $state in
new)
    save_previous 2>log # not as a condition, which would disable set -e
    if [ $? != 0 ] || ! enter installing; then
        why="the installed version could not be saved"
        finish unchanged
    fi
    try && keep
    ;;
installing | starting | healthy) why="the trial was interrupted" ;;
keeping) keep || exit ;;
rolling-back) ;;
*) finish "$state" ;;
esac
roll_back
