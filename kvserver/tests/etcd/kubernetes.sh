# Runs the Kubernetes API server on this store while the leader is killed every few seconds. Every object must exist, paginated lists must be
# complete, and a watcher must receive each change exactly once. Needs kube-apiserver and kubectl, 1.20 or later, on the PATH, but no node.

api=$((first + 40))
objects=200

k() { kubectl --kubeconfig "$work/kubeconfig" "$@"; }

start_api_server() {
    openssl genrsa -out "$work/accounts.key" 2048 2>/dev/null
    echo 'token,admin,1,system:masters' >"$work/tokens.csv"
    k config set-cluster here --server "https://127.0.0.1:$api" --insecure-skip-tls-verify >/dev/null
    k config set-credentials admin --token token >/dev/null
    k config set-context here --cluster here --user admin >/dev/null
    k config use-context here >/dev/null
    kube-apiserver --etcd-servers "http://${servers//,/,http://}" --bind-address 127.0.0.1 --advertise-address 127.0.0.1 \
        --secure-port "$api" --cert-dir "$work/certificates" --token-auth-file "$work/tokens.csv" --authorization-mode RBAC \
        --service-account-issuer https://kubernetes.default.svc --service-account-key-file "$work/accounts.key" \
        --service-account-signing-key-file "$work/accounts.key" --service-cluster-ip-range 10.96.0.0/24 \
        --endpoint-reconciler-type none >"$work/apiserver.log" 2>&1 &
    api_server=$!
    disown
    within 180 k get --raw /readyz || { tail -n 5 "$work/apiserver.log"; return 1; }
}

stop_api_server() { [ -z "${api_server:-}" ] || kill -9 $api_server 2>/dev/null || true; api_server=; }

# Retries requests that fail because their server was killed.
again() { within 120 "$@"; }

kubernetes_suite() {
    local n file led pages cached watcher killer kinds refills
    start_api_server || return 1
    k create namespace proof >/dev/null
    k get configmaps -n proof --watch --output-watch-events --no-headers >"$work/events" 2>"$work/watch.log" &
    watcher=$!
    while kill -0 $$ && [ ! -e "$work/enough" ]; do
        sleep 8
        led=$(leader) || continue
        kill_server "$led"
        sleep 1
        start_server "$led"
        echo "$led" >>"$work/killed"
    done &
    killer=$!
    for n in $(seq $objects); do
        printf 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c%s, namespace: proof}\n---\n' "$n" >>"$work/objects.$((n / 50))"
    done
    for file in "$work"/objects.*; do again k apply -f "$file"; done
    again k label configmaps -n proof --all --overwrite seen=yes
    pages=$(k get configmaps -n proof --chunk-size 30 -o name | grep -c /c)
    # Since 1.31, the API server serves list requests from its watch cache if the store supports progress notifications, and if a notification shows that
    # the cache is up to date.
    cached=$(k get --raw /metrics | awk '
        /^apiserver_watch_cache_consistent_read_total/ { all += $2; if (/success="true"/) cached += $2 }
        END { print cached + 0, "of", all + 0 }')
    again k delete configmaps -n proof --all
    touch "$work/enough"
    wait $killer
    # The API server drops a resource's watchers whenever it fills its cache again.
    refills=$(k get --raw /metrics | awk '
        /^apiserver_watch_cache_initializations_total.*"(configmaps|namespaces|secrets)"/ { refills += $2 - 1 }
        END { print refills + 0 }')
    sleep 1
    kill $watcher
    stop_api_server
    kinds=$(awk '$2 ~ /^c[0-9]/ { print $1 }' "$work/events" | sort | uniq -c | tr -s ' \n' ' ')
    echo "kubernetes: $(wc -l <"$work/killed") leaders were killed; $objects objects, $pages in paginated lists; the watcher received$kinds"
    echo "kubernetes: $cached consistent lists came from the watch cache, which was refilled $refills times"
    [ "$refills" = 0 ] || return 1
    [ "$cached" = '0 of 0' ] || [ "${cached%% *}" != 0 ] || return 1
    [ "$pages" = $objects ] && [ "$kinds" = " $objects ADDED $objects DELETED $objects MODIFIED " ]
}

# Prints how often the API server has filled a watch cache, and the number of caches.
cache_fills() {
    k get --raw /metrics | awk '/^apiserver_watch_cache_initializations_total/ { fills += $2; caches += 1 } END { print fills, caches }'
}

# Updates one key until the history has been overrun, and then restarts the servers. No watch cache may have to be filled again.
# The updates bypass the API server to be quick: every minute, it asks for the progress of its watches anyway.
restart_suite() {
    local n before after caches pid
    start_api_server || return 1
    printf '{"key":"bG91ZA==","value":"%s"}' "$(head -c 1200000 /dev/zero | tr '\0' A)" >"$work/put"
    read -r before caches < <(cache_fills)
    curl --silent --fail --noproxy '*' --data-binary "@$work/put" "127.0.0.1:$((first + 1))/v3/kv/put?[1-180]" >/dev/null || return 1
    for n in 1 2 3; do
        pid=$(cat "$work/$side/s$n.pid")
        kill "$pid"
        while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
        start_server $n
        within 60 etcdctl --endpoints "$servers" endpoint health || return 1
    done
    # A cache that was cancelled waits for a few seconds before it lists its objects again.
    sleep 10
    read -r after caches < <(cache_fills)
    stop_api_server
    echo "restart: after 162 MB of updates, $((after - before)) of $caches watch caches were filled again"
    [ "$after" = "$before" ]
}
