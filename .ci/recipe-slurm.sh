#!/usr/bin/env bash
# Part of .ci/recipes: starts Slurm, submits the book's job array, cancels a task, resubmits it, and merges into `grades`.
# The arguments are the book's page, and a new folder for Slurm.
set -euo pipefail
page=$1 state=$2

if [ $$ != 1 ]; then
    # Unpack the packages and their missing dependencies, because installing them would start and enable services.
    mkdir -p "$state"/{partial,controller,node}
    apt-get update -qq
    apt-get install -qq --download-only --reinstall --no-install-recommends -o Dir::Cache::archives="$state" \
        -o DPkg::Lock::Timeout=300 slurmctld slurmd slurm-client slurm-wlm-basic-plugins munge
    for package in "$state"/*.deb; do dpkg-deb --extract "$package" "$state"; done
    # In these namespaces, the daemons have no network but loopback, and end with this script.
    exec unshare --net --pid --mount-proc --kill-child "$0" "$@"
fi
trap '[ $? = 0 ] || tail -n 20 "$state"/*.log slurm-*.out' EXIT

# Waits up to 15 minutes for a command to succeed.
wait_for() {
    local deadline=$((SECONDS + 900))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || { echo "error: timed out waiting for: $*" >&2 && exit 1; }
        sleep 0.2
    done
}

queue_is_empty() {
    local jobs
    jobs=$(squeue --noheader) && [ -z "$jobs" ]
}

section() { sed -n '/^### Slurm$/,/^### /p' "$page"; }
# Prints the command in the section's text that starts with these words.
quoted() { section | grep -o "\`$1[^\`]*" | cut -c 2-; }

ip link set lo up
# Slurm resolves addresses with AI_ADDRCONFIG, for which 127.0.0.1 does not count.
ip address add 127.0.0.2/8 dev lo
plugins=$(echo "$state"/usr/lib/*/slurm-wlm)
export PATH=$state/usr/bin:$state/usr/sbin:$PATH SLURM_CONF=$state/slurm.conf
export LD_LIBRARY_PATH=$plugins:${plugins%/*}:$state/usr/lib
cat >"$SLURM_CONF" <<END
ClusterName=recipe
SlurmctldHost=$(hostname --short)(127.0.0.1)
AuthInfo=socket=$state/munge.socket
PluginDir=$plugins
StateSaveLocation=$state/controller
SlurmdSpoolDir=$state/node
SlurmctldPidFile=$state/controller.pid
SlurmdPidFile=$state/node.pid
MailProg=/bin/true
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
# Two tasks run at once, regardless of this machine's processors and memory.
SlurmdParameters=config_overrides
NodeName=node NodeAddr=127.0.0.1 CPUs=8 RealMemory=65536
PartitionName=all Nodes=node Default=YES
END
mungekey --create --keyfile "$state/munge.key"
# Without --force, it insists that other users can reach its socket.
munged --force --socket "$state/munge.socket" --key-file "$state/munge.key" --pid-file "$state/munge.pid" \
    --seed-file "$state/munge.seed" --log-file "$state/munge.log"
# In some versions of the packages, these names end in -wlm.
for program in "$state"/usr/sbin/*-wlm; do [ ! -f "$program" ] || mv "$program" "${program%-wlm}"; done
slurmctld -D >"$state/controller.log" 2>&1 &
slurmd -D -N node -d "$state/usr/sbin/slurmstepd" >"$state/node.log" 2>&1 &

section | awk '/^```/ { inside = !inside; next } inside' >grade.sh
submit=$(quoted 'sbatch grade') resubmit=$(quoted 'sbatch --array') merge=$(quoted "cargo grade merge")
task=${resubmit//[^0-9]/}

# Cancel the task that the book resubmits, once it has started to write. One of the students is in its shard.
job=$(eval "$submit")
wait_for test -f "grades-$task/shard.json"
scancel "${job##* }_$task"
wait_for queue_is_empty
if eval "$merge"; then
    echo "error: the merge succeeded although task $task was cancelled" >&2 && exit 1
fi

eval "$resubmit"
wait_for queue_is_empty
eval "$merge"
