# Runs Patroni with two PostgreSQL servers on this store, while the PostgreSQL primary and the store's leader are killed in turn.
#
# Each promotion starts a new timeline in PostgreSQL. If a write is accepted on an older timeline than an earlier write, there were two
# primaries at the same time. Needs Patroni 3 and PostgreSQL.

postgres=$((first + 20)) # PostgreSQL n listens on port $postgres + n, and its Patroni on port $postgres + 10 + n.
declare -A patronis

# PostgreSQL refuses to run as root.
as_postgres() { if [ "$(id -u)" = 0 ]; then exec setsid runuser -u postgres -- "$@"; else exec setsid "$@"; fi; }

start_patroni() {
    local n=$1 folder=$work/patroni$1
    if [ ! -d "$folder" ]; then
        mkdir "$folder"
        cat >"$folder/patroni.yml" <<Y
scope: proof
name: pg$n
restapi: {listen: "127.0.0.1:$((postgres + 10 + n))", connect_address: "127.0.0.1:$((postgres + 10 + n))"}
etcd3: {hosts: "$servers"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 8, synchronous_mode: true}
  initdb: [{encoding: UTF8}]
postgresql:
  listen: 127.0.0.1:$((postgres + n))
  connect_address: 127.0.0.1:$((postgres + n))
  data_dir: $folder/data
  bin_dir: $(printf '%s\n' /usr/lib/postgresql/*/bin | tail -1)
  pgpass: $folder/pgpass
  authentication: {superuser: {username: postgres}, replication: {username: postgres}}
  parameters: {unix_socket_directories: "$folder", fsync: "off"}
  pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]
  use_pg_rewind: true
Y
        [ "$(id -u)" != 0 ] || chown -R postgres "$folder"
    fi
    as_postgres patroni "$folder/patroni.yml" >>"$work/patroni$n.log" 2>&1 &
    patronis[$n]=$!
    disown
}

# Kills Patroni and its PostgreSQL, as in a power failure.
kill_patroni() {
    local data=$work/patroni$1/data process
    kill -9 -- "-${patronis[$1]}" || true
    process=$(head -1 "$data/postmaster.pid") || return 0
    # The process ID may have been reused.
    [ "$(readlink "/proc/$process/cwd")" != "$data" ] || kill -9 "$process"
}

stop_patroni() {
    local n
    [ -z "${writer:-}" ] || kill "$writer" 2>/dev/null || true
    for n in "${!patronis[@]}"; do kill_patroni "$n" 2>/dev/null; done
    patronis=()
}

ask() { PGCONNECT_TIMEOUT=1 timeout 3 psql -XAtq "host=127.0.0.1 port=$((postgres + $1)) user=postgres" -c "$2" 2>/dev/null; }

# Writes numbers to both servers in turn, and prints the timeline and the server of each accepted write.
write_always() {
    local number=0 n timeline
    while :; do
        for n in 1 2; do
            number=$((number + 1))
            timeline=$(ask $n "insert into numbers values ($number) returning left(pg_walfile_name(pg_current_wal_lsn()), 8)") || true
            [ -z "$timeline" ] || echo "$timeline pg$n $number"
        done
        sleep 0.1
    done
}

# Prints the primary's server number.
primary() {
    local n
    for n in 1 2; do [ "$(ask $n 'select pg_is_in_recovery()')" != f ] || { echo $n; return; }; done
    return 1
}

# Checks that the other server is a synchronous standby, which can be promoted without losing writes.
has_standby() { ask "$1" 'select sync_state from pg_stat_replication' | grep -qx sync; }

patroni_suite() {
    local round old new led timelines lost
    chmod 755 "$work"
    start_patroni 1
    start_patroni 2
    within 120 primary || return 1
    old=$(primary)
    ask "$old" 'create table numbers (number int primary key)'
    within 120 has_standby "$old" || return 1
    write_always >"$work/accepted" &
    writer=$!
    disown
    for round in 1 2 3; do
        led=$(leader)
        kill_server "$led"
        sleep 5
        new=$(primary || true)
        echo "  killed the store's leader, s$led; the primary is pg$new"
        [ "$new" = "$old" ] || { echo "  ERROR: expected pg$old to remain the primary"; return 1; }
        start_server "$led"
        kill_patroni "$old" 2>/dev/null
        # In the last round, kill both at the same time.
        [ $round != 3 ] || { led=$(leader); kill_server "$led"; }
        within 120 primary || return 1
        new=$(primary)
        echo "  pg$old was killed: the primary is pg$new"
        [ $round != 3 ] || start_server "$led"
        start_patroni "$old"
        old=$new
        within 120 has_standby "$old" || return 1
    done
    kill "$writer" && writer=
    timelines=$(cut -d' ' -f1 "$work/accepted")
    lost=$(comm -23 <(cut -d' ' -f3 "$work/accepted" | sort) <(ask "$old" 'select number from numbers' | sort) | wc -l)
    stop_patroni
    echo "patroni: $(wc -l <"$work/accepted") writes on $(uniq <<<"$timelines" | wc -l) timelines; $lost lost"
    sort -c <<<"$timelines" && [ "$lost" = 0 ]
}
