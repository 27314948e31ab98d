# Measures the time from a leader's failure to the next successful write. SIGKILL closes the leader's connections. SIGSTOP leaves them open,
# like a machine that loses power or its network.

failover_suite() {
    local signal round old began times
    for signal in KILL STOP; do
        times=()
        for round in 1 2 3 4 5 6 7 8 9; do
            old=$(leader) || return 1
            began=$(date +%s%N)
            kill -$signal "$(cat "$work/$side/s$old.pid")"
            # The short timeout abandons a write that was forwarded to the old leader.
            until curl --silent --fail --max-time 0.1 --output /dev/null --data '{"key":"YQ=="}' "127.0.0.1:$((first + old % 3 + 1))/v3/kv/put"; do
                [ $(($(date +%s%N) - began)) -lt 30000000000 ] || return 1
            done
            times+=($((($(date +%s%N) - began) / 1000000)))
            kill_server "$old"
            start_server "$old"
            within 30 etcdctl --endpoints "$servers" endpoint health || return 1
            sleep 2
        done
        echo "  SIG$signal, ms: $(printf '%s\n' "${times[@]}" | sort -n | paste -s -d ' ')"
    done
}
