# shellcheck shell=bash disable=SC2034
# The store stays intact. Without syncs, its meta page can reach the disk before the pages that it points to.
options=(--faults 'power-loss,torn-write')
cause='out of order'

setup() { python "$HERE/stores.py" lmdb setup; }
workload() { python "$HERE/stores.py" lmdb workload; }
check() { python "$HERE/stores.py" lmdb check; }
