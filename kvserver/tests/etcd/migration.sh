# Moves data from etcd to this project and back with snapshots. Every key, revision, event, lease, user and role must be the same, byte for byte.

# etcd's other members may not know a new token yet, so each command talks to a single one.
c() { etcdctl --user "${login-root:secret}" --endpoints "${endpoint:-${servers%%,*}}" "$@"; }
hashes() { for endpoint in ${servers//,/ }; do c endpoint hashkv "$@"; done | cut -d , -f 2 | uniq; }

# Writes several versions of many keys, with binary and large values, leases, deletions and a compaction.
fill() {
    local round n lease login=
    lease=$(granted 5000)
    granted 6000 >/dev/null
    for round in $(seq 40); do
        { echo; for n in $(seq 100); do echo "put key/$((RANDOM % 20))/$n $round-$(printf "%0$((RANDOM % 300))d" 0)"; done; printf '\n\n'; } | c txn
        head -c $((RANDOM * (round % 5 == 0 ? 40 : 1) / 2)) /dev/urandom | cat - <(echo .) | c put "$(printf 'binary/\xff%s' $((round % 7)))"
        c put "leased/$((round % 9))" '' --lease "$lease"
        c del "key/$((RANDOM % 20))/" --prefix
        printf '\ndel z --from-key\nput z %s\n\n\n' "$round" | c txn
    done >/dev/null
    c compaction 50 --physical >/dev/null
    c put last 1 >/dev/null
    {
        c user add root:secret; c user add ann:pässword; c user add bob --no-password
        c role add web; c role grant-permission web read key/1 --prefix; c role grant-permission web write z --from-key
        c user grant-role ann web; c auth enable
    } >/dev/null 2>&1
}

# Prints all that clients can see, apart from the IDs of cluster and members, and the remaining time of leases.
contents() {
    local revision lease key
    for revision in 0 49 50 51 120; do
        c get '' --prefix --rev $revision -w json 2>&1 | grep -v '^{"level' || true
    done
    # At the revision of a compaction, etcd responds with the hash that it computed during the compaction.
    for revision in 0 51 120; do hashes --rev $revision; done
    c auth status; c user list; c user get ann --detail
    for key in key/1/ last; do c get $key --prefix --user ann:pässword 2>&1 | grep -v '^{"level' || true; done
    timeout 2 etcdctl --user root:secret --endpoints "${servers%%,*}" watch '' --prefix --rev 51 --prev-kv || true
    for lease in $(c lease list | tail -n +2 | sort); do c lease timetolive "$lease" --keys | sed -E 's/remaining\([0-9]+s\)//' | tr ' []' '\n' | sort; done
}

# Saves the contents and a snapshot of the running cluster under the given name, and stops the cluster.
save_and_stop() {
    contents | sed -E 's/"(cluster_id|member_id|raft_term)":[0-9]+,?//g' >"$work/$1.contents"
    etcdctl --user root:secret --endpoints "${servers%%,*}" snapshot save "$work/$1.db" >/dev/null 2>&1
    etcdutl snapshot status "$work/$1.db" || return 1
    # The cluster must accept writes that split and merge the pages of its database.
    c del key/1 --prefix >/dev/null && c compaction "$(c put last 2 -w fields | awk '/"Revision"/ { print $3 }')" --physical >/dev/null || return 1
    hashes >>"$work/$1.contents"
    stop_servers
}

migration_suite() {
    local side=etcd
    stop_servers
    start_servers && fill && save_and_stop original || return 1
    side=raftlab
    start_servers "$work/original.db" && save_and_stop moved || return 1
    side=etcd
    start_servers "$work/moved.db" && save_and_stop returned || return 1
    cmp "$work/original.contents" "$work/moved.contents" && cmp "$work/original.contents" "$work/returned.contents" &&
        echo "migration: $(wc -c <"$work/original.contents") bytes are the same in etcd, here, and in etcd again"
}
