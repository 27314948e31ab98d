# Functions that start and stop three local servers: this project's by default, or real etcd servers with side=etcd.
# Server n serves the etcd API on port $first + n, and its peers on port $first + 10 + n. `$servers` is the list of endpoints for clients.
first=${FIRST_PORT:-23790}
servers=127.0.0.1:$((first + 1)),127.0.0.1:$((first + 2)),127.0.0.1:$((first + 3))

start_server() {
    local n=$1 client=127.0.0.1:$((first + $1)) peer=http://127.0.0.1:$((first + 10 + $1)) all= i
    for i in 1 2 3; do all+=",s$i=http://127.0.0.1:$((first + 10 + i))"; done
    all=${all:1}
    local data=$work/$side/s$n
    if [ $side = etcd ]; then
        etcd --name "s$n" --data-dir "$data" --log-level error --initial-cluster "$all" \
            --listen-client-urls "http://$client" --advertise-client-urls "http://$client" \
            --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" >>"$data.log" 2>&1 &
    else
        "$KVSERVER" run --id "s$n" --cluster-nodes "${all//http:\/\//}" --storage-data "$work/$side" --api-listen off \
            --etcd-listen "$client" >>"$data.log" 2>&1 &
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

start_servers() {
    local n
    rm -rf "${work:?}/$side"
    mkdir -p "$work/$side"
    for n in 1 2 3; do start_server $n; done
    within 30 etcdctl --endpoints "$servers" endpoint health || { tail -n 5 "$work/$side"/s?.log; exit 1; }
}

# Kills server n.
kill_server() { kill_by "$work/$side/s$1.pid"; }

# Kills the process whose ID is in the given file, and waits for it to exit.
kill_by() {
    local process
    process=$(cat "$1")
    rm "$1"
    kill -9 "$process"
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
