# Functions that start and stop three local servers: this project's by default, or real etcd servers with side=etcd.
# A fourth server joins the first three. Server n serves the etcd API on port $first + n, and its peers on port $first + 10 + n. `$servers` is the list of endpoints for clients.
first=${FIRST_PORT:-23790}
servers=127.0.0.1:$((first + 1)),127.0.0.1:$((first + 2)),127.0.0.1:$((first + 3))

# Prints the names and peer URLs of the first n servers.
peer_urls() {
    local i
    for i in $(seq "$1"); do echo "s$i=http://127.0.0.1:$((first + 10 + i))"; done | paste -s -d ,
}

start_server() {
    local n=$1 client=127.0.0.1:$((first + $1)) peer=http://127.0.0.1:$((first + 10 + $1)) all state=new join=()
    all=$(peer_urls $((n > 3 ? n : 3)))
    [ "$n" -le 3 ] || state=existing join=(--cluster-join "127.0.0.1:$((first + 11))")
    local data=$work/$side/s$n
    if [ $side = etcd ]; then
        etcd --name "s$n" --data-dir "$data" --log-level error --initial-cluster "$all" --initial-cluster-state $state \
            --listen-client-urls "http://$client" --advertise-client-urls "http://$client" \
            --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" >>"$data.log" 2>&1 &
    else
        "$KVSERVER" run --id "s$n" --cluster-nodes "${all//http:\/\//}" --storage-data "$work/$side" --api-listen off \
            --etcd-listen "$client" "${join[@]}" >>"$data.log" 2>&1 &
    fi
    echo $! >"$data.pid"
    disown # so that the shell prints no message when it is killed
}

# Retries a command until it succeeds, for up to the given number of seconds.
within() {
    local end=$((SECONDS + $1))
    shift
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "  timed out: $*"; return 1; }
        sleep 0.1
    done
}

# Starts a new cluster, from the given snapshot if there is one.
start_servers() {
    local n all
    all=$(peer_urls 3)
    rm -rf "${work:?}/$side"
    mkdir -p "$work/$side"
    for n in ${1:+1 2 3}; do
        if [ $side = etcd ]; then
            etcdutl snapshot restore "$1" --name "s$n" --data-dir "$work/$side/s$n" --initial-cluster "$all" \
                --initial-advertise-peer-urls "http://127.0.0.1:$((first + 10 + n))" 2>"$work/restore.log" || return 1
        else
            "$KVSERVER" restore - --id "s$n" --cluster-nodes "${all//http:\/\//}" --storage-data "$work/$side" <"$1" >/dev/null || return 1
        fi
    done
    for n in 1 2 3; do start_server $n; done
    within 30 etcdctl ${1:+--user root:secret} --endpoints "$servers" endpoint health || { tail -n 5 "$work/$side"/s?.log; exit 1; }
}

# Kills server n.
kill_server() { kill_by "$work/$side/s$1.pid"; }

# Kills the process whose ID is in the given file, and waits for it to exit.
kill_by() {
    local process
    process=$(cat "$1")
    rm "$1"
    # etcd exits when it is removed from its cluster.
    kill -9 "$process" 2>/dev/null || return 0
    while kill -0 "$process" 2>/dev/null; do sleep 0.05; done
}

stop_servers() {
    local file
    for file in "$work"/*/s?.pid; do [ ! -e "$file" ] || kill_by "$file"; done
}

# Prints the leader's server number.
leader() {
    local n
    for n in 1 2 3; do
        # The fifth field shows whether the server is the leader.
        case $(etcdctl --endpoints "127.0.0.1:$((first + n))" endpoint status 2>/dev/null) in
            *,*,*,*' true, '*,*) echo $n && return ;;
        esac
    done
    return 1
}
