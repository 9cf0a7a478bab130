# shellcheck shell=bash disable=SC2034
# An acknowledged key stays.
options=(--faults power-loss --sample 40)
cause='its data was not synced'

setup() { python "$HERE/stores.py" rocksdb setup; }
workload() { python "$HERE/stores.py" rocksdb workload; }
check() { python "$HERE/stores.py" rocksdb check; }
