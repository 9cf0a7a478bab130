# shellcheck shell=bash disable=SC2034
# An acknowledged key stays. Opening replaces CURRENT and removes the old files without a sync between, so the
# configuration that decides is the filesystem's.
options=(--faults power-loss)
[ "$CONFIGURATION" = faulty ] || options+=(--model ext4)
cause='its directory was not synced'

setup() { python "$HERE/stores.py" leveldb setup; }
workload() { python "$HERE/stores.py" leveldb workload; }
check() { python "$HERE/stores.py" leveldb check; }
