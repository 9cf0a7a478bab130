# shellcheck shell=bash disable=SC2034
# The queue stays readable. It syncs neither its items nor the index that counts them, and either loss damages it.
options=(--faults 'power-loss,torn-write')
cause=('/queue/q00000: its data was not synced' '/queue/info: renamed before its data was synced')

setup() { python "$HERE/file_queue.py" setup; }
workload() { python "$HERE/file_queue.py" workload; }
check() { python "$HERE/file_queue.py" check; }
