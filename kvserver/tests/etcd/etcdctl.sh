# Runs every etcdctl and etcdutl command against a fresh raftlab cluster and a fresh etcd cluster, and compares the output.
# The exception is `check perf`, which only the first cluster runs.
# Values that differ between any two clusters are masked: member and lease IDs, terms, sizes and times.

# Runs etcdctl, and prints the command, its output, and its exit code.
e() {
    local code=0 text
    text=$(timeout 20 etcdctl --endpoints "$servers" "$@" 2>&1) || code=$?
    # etcdctl logs a retry if an etcd member has not yet heard of a new token.
    text=$(sed '/^{"level.*invalid auth token/d' <<<"$text")
    printf '\n$ %s\n%s\n' "${*//$'\n'/; }" "$text"
    [ $code = 0 ] || echo "exit code $code"
}

# Runs etcdctl with the given standard input, such as a transaction.
with() {
    local input=$1
    shift
    printf '\n%s' "$input"
    e "$@" <<<"$input"
}

# Starts a watch in the background. `watched` waits for it to finish and prints its events.
watch() {
    echo
    echo "\$ watch $*"
    timeout 3 etcdctl --endpoints "$servers" watch "$@" >"$work/watched" 2>&1 &
    watcher=$!
    sleep 1
}
watched() {
    wait $watcher || true
    printf '\n# events:\n'
    cat "$work/watched"
}

granted() { etcdctl --endpoints "$servers" lease grant "$1" | cut -d' ' -f2; }

keys_and_values() {
    e put a 1
    e put a 2 --prev-kv
    e put a --ignore-value
    e put missing --ignore-value
    e put a 3 --lease=123abc
    e put '' x
    for n in 1 2 3 4 5; do e put "dir/$n" "value $((6 - n))"; done
    e put dir0 outside
    e get a
    e get missing
    e get a -w json
    e get a -w fields
    e get a --print-value-only
    e get a --hex
    e get dir/ --prefix
    e get dir/ --prefix --keys-only
    e get dir/ --prefix --limit 2
    e get dir/ --prefix --limit 2 -w json
    e get dir/ --prefix --order DESCEND
    e get dir/ --prefix --sort-by VALUE
    e get dir/ --prefix --sort-by MODIFY --order DESCEND --limit 1
    e get dir/ --prefix --sort-by CREATE
    e get dir/ --prefix --sort-by VERSION --order ASCEND
    e get dir/2 dir/4
    e get dir/4 dir/2
    e get dir/4 --from-key
    e get '' --from-key --keys-only
    e get '' --prefix --keys-only
    e get a --rev 2
    e get a --rev 1
    e get a --rev 999
    e get a --consistency s
    e del dir/1
    e del dir/1
    e del dir/2 dir/4 --prev-kv
    e del dir/ --prefix -w json
    e del dir --from-key --prev-kv
}

transactions() {
    e put t 1
    with $'mod("t") > "0"\nvalue("t") = "1"\n\nput t 2\nget t\n\nget missing\n\n' txn
    with $'value("t") = "1"\n\nput t 3\n\nget t\ndel t\nget t\n\n' txn
    with $'create("t") = "0"\nversion("t") = "0"\n\nput t 4\nput u 4\n\nget t\n\n' txn -w json
    with $'\nput t 5\nput t 6\n\n\n' txn
    with $'\nput t 5\ndel t\n\n\n' txn
    with $'value("missing") != "x"\n\nput t never\n\nput t value-of-a-missing-key\n\n' txn
    # etcd does not notice that these change a key twice.
    with $'\nput u 5\ndel u --from-key\n\n\n' txn
    e put u 6
    with $'\ndel u --from-key --prev-kv\nput u 7\n\n\n' txn -w json
    e get t
}

watches() {
    e put w/1 before
    watch w/ --prefix --prev-kv
    e put w/1 a
    e put w/2 b
    e del w/ --prefix
    watched
    watch w/1 -w json
    e put w/1 c
    e put w/2 unseen
    watched
    watch --rev 2 a
    watched
    e compaction 5
    e compaction 5
    e compaction 9999
    e compaction 10 --physical
    e get a --rev 3
    watch --rev 3 a
    watched
    watch --rev 10 a
    watched
    watch w/9 w/1
    watched
    printf '\n# requested progress\n'
    { printf 'watch i\nprogress\n'; sleep 1; } | etcdctl --endpoints "$servers" watch -i 2>&1 | grep notify || true
}

leases() {
    local lease
    e lease grant 100
    e lease grant 1 -w fields
    e lease grant 99999999999
    lease=$(granted 100)
    e put leased 1 --lease "$lease"
    e put leased/2 1 --lease "$lease"
    e get leased -w fields
    e put leased 2 --ignore-lease
    e lease timetolive "$lease"
    # etcd lists the keys in random order.
    e lease timetolive "$lease" --keys | sed 's|leased/2 leased|leased leased/2|'
    e lease keep-alive "$lease" --once
    e lease revoke "$lease"
    e get leased --prefix
    e lease revoke "$lease"
    e lease timetolive "$lease"
    e lease keep-alive "$lease" --once
    lease=$(granted 2)
    e put expires 1 --lease "$lease"
    watch expires
    sleep 3
    watched
    e get expires
    for lease in $(etcdctl --endpoints "$servers" lease list | tail -n +2); do e lease revoke "$lease"; done
    e lease list
}

locks_and_elections() {
    e lock mutex echo held
    e lock mutex -- sh -c 'etcdctl --endpoints '"$servers"' get mutex/ --prefix --keys-only'
    # The second lock command waits for the first to finish.
    etcdctl --endpoints "$servers" lock mutex sleep 2 &
    sleep 0.5
    local began=$SECONDS
    e lock mutex echo second
    echo "# waited: $((SECONDS - began > 0))"
    wait $! || true
    timeout -s INT 3 etcdctl --endpoints "$servers" elect chief me >"$work/elected" 2>&1 &
    sleep 1
    timeout -s INT 1 etcdctl --endpoints "$servers" elect -l chief || true
    wait $! || true
    cat "$work/elected"
    e get chief --prefix
}

# Prints the ID of the member with this peer port.
member_at() { etcdctl --endpoints "$servers" member list | awk -F', ' -v port=":$1" '$4 ~ port "$" { print $1 }'; }
members() { e member list | common | sort; }

cluster() {
    local id
    e endpoint health
    e endpoint health --cluster
    e endpoint status
    e endpoint status --cluster -w json | common | sed 's/,{"Endpoint"/\n&/g' | tr -d '[],' | sort
    servers=http://${servers%%,*} e endpoint status
    # Later revisions have lease IDs, which are part of the hash.
    e endpoint hashkv --rev 20
    e endpoint hashkv --rev 3
    members
    e member list -w json | grep -o '"name"[^}]*' | sort
    e alarm list
    e alarm disarm
    e defrag
    e move-leader 123abc
    id=$(etcdctl --endpoints "$servers" endpoint status | awk -F', ' '$5 == "false" { print $2; exit }')
    e move-leader "$id"
    e endpoint health
    e version
}

# Adds a fourth server as a learner, starts, promotes and removes it.
membership() {
    local id port=$((first + 14))
    # etcd refuses changes until its members have been connected for five seconds.
    sleep 6
    e member update 123abc --peer-urls http://127.0.0.1:1
    e member remove 123abc
    e member promote 123abc
    e member add s4 --peer-urls 127.0.0.1:1
    e member add s4 --peer-urls "http://127.0.0.1:$((first + 11))"
    e member add s4 --peer-urls "http://127.0.0.1:$port" --learner | sed '/CLUSTER=/s/s[1-4]=/NAME=/g'
    id=$(member_at $port)
    members
    e member promote "$id"
    start_server 4
    within 30 etcdctl --endpoints "127.0.0.1:$((first + 4))" get a --consistency s
    sleep 2
    members
    get 4 /readyz/non_learner
    e member promote "$id"
    e member promote "$id"
    members
    servers=127.0.0.1:$((first + 4)) e get t
    sleep 6
    e member remove "$id"
    e member add s5 --peer-urls http://127.0.0.1:2 | sed '/CLUSTER=/s/s[1-5]=/NAME=/g'
    e member update "$(member_at 2)" --peer-urls http://127.0.0.1:3
    members
    e member remove "$(member_at 3)"
    members
}

# Prints the response of server n to a GET request.
get() {
    printf '\n$ GET %s\n' "$2"
    curl --silent --noproxy '*' --write-out '\n%{http_code}\n' "127.0.0.1:$((first + $1))$2" | sort
}

health_checks() {
    local path
    for path in /version /health '/health?serializable=true' /livez '/livez?verbose' /readyz '/readyz?verbose' \
        '/readyz?verbose&exclude=non_learner&exclude=unknown' '/readyz/linearizable_read?verbose'; do
        get 1 "$path"
    done
    # The metrics that etcd's dashboard and alerts use. Only a leader measures round trips.
    get "$(leader)" /metrics | grep -oE "^($(paste -s -d '|' "$here/dashboard-metrics"))\b" | uniq
}

snapshots() {
    rm -rf "$work/restored"
    e snapshot save "$work/snapshot"
    servers=${servers%%,*} e snapshot save "$work/snapshot" | grep -v '^{"level":"info"'
    u snapshot status "$work/snapshot" | cut -d , -f 2
    u snapshot restore "$work/snapshot" --data-dir "$work/restored" | grep -vP '\tinfo\t'
    head -c -1 "$work/snapshot" >"$work/truncated"
    u snapshot restore "$work/truncated" --data-dir "$work/restored/again" | grep -vP '\tinfo\t'
}

# Runs etcdutl like `e` runs etcdctl.
u() {
    printf '\n$ etcdutl %s\n' "$*"
    etcdutl "$@" 2>&1 || echo "exit code $?"
}

# Its progress bar and its measurements differ from run to run.
data_scale() {
    e check datascale --auto-compact --auto-defrag | grep -aoE '^(\$.*|PASS|FAIL.*|exit.*|Compacted|Defragmented)'
}

# The verdict depends on the machine's load, so it is not compared with etcd's. The cluster under test must pass.
check_speed() {
    timeout 90 etcdctl --endpoints "$servers" check perf >"$work/speed" 2>&1 || true
    grep -aoE '(PASS|FAIL|Slowest|Stddev).*' "$work/speed" | sed 's/^/  check perf: /'
    grep -qx PASS "$work/speed" || { echo "  check perf did not pass; see $work/speed" && return 1; }
}

# User and role commands, and what they allow.
users() {
    e auth status
    e auth disable
    e user list
    e user get nobody
    e role list
    e role get nothing
    e --user nobody:secret get a
    e auth enable
    e user add root:secret
    e role add reader
    e role grant-permission reader read web/ --prefix
    e role grant-permission reader readwrite a c
    e role grant-permission reader write z --from-key
    e role get reader
    e user add ann:pw
    e user add bob --no-password
    e user grant-role ann reader
    e user get ann --detail
    e auth enable
    local user
    for user in '' ann:pw ann:wrong root:secret; do
        e --user "$user" put b 1
        e --user "$user" get x
        e --user "$user" user list
        e --user "$user" lease list
        e --user "$user" alarm list
        e --user "$user" compaction 1
    done
    with new user passwd ann --interactive=false --user root:secret
    e --user ann:new get b
    e role revoke-permission reader a c --user root:secret
    e --user ann:new get b
    e user revoke-role ann reader --user root:secret
    e user delete root --user root:secret
    e role delete reader --user root:secret
    e auth status --user root:secret
    e auth disable --user root:secret
}

# Masks values that differ between any two clusters.
common() {
    # etcdctl logs each error as JSON before printing it.
    sed -E 's/^\{"level.*"error":"rpc error: (.*)"\}/\1/
        s/127\.0\.0\.1:[0-9]+/SERVER/g; s/\b[0-9a-f]{13,16}\b/ID/g; s/\b[0-9]{15,20}\b/ID/g
        s/("(member_id|leader)":|"MemberID" : )[0-9]+/\1ID/g; s/^[0-9a-f]+, ((un)?started)/ID, \1/
        s/^Member +[0-9a-f]+ /Member ID /; s/in cluster +/in cluster /; s/(member (update|promote|remove)) [0-9a-f]{1,2}\b/\1 ID/
        s/move-leader [0-9a-f]+$/move-leader ID/; s/from [0-9a-f]+ to [0-9a-f]+$/from ID to ID/
        s/("?(raft_term|raftTerm|RaftTerm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse)"?) ?: ?[0-9]+/\1: N/g
        s/^((http:..)?SERVER, )[0-9a-fID]+, (3\.5\.[0-9]+), .*/\1\3/
        s/took = .*/took = TIME/; s/remaining\((100|9[0-9])s/remaining(TIME/'
}

every_command() {
    local part
    for part in keys_and_values transactions watches leases locks_and_elections cluster health_checks snapshots membership users data_scale; do
        echo "== $part"
        $part
    done 2>&1 | common
}

etcdctl_suite() {
    local status=0
    every_command >"$work/here"
    check_speed || status=1
    stop_servers
    local side=etcd
    start_servers
    every_command >"$work/there"
    diff -U 3 --label etcd --label 'this project' "$work/there" "$work/here" && echo 'etcdctl: no difference' && return $status
}
