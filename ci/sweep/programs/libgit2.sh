# shellcheck shell=bash disable=SC2034
# A repository stays readable during a commit. libgit2 does not sync a new directory's name, so it needs ext4's order.
options=(--model ext4 --faults 'power-loss,torn-write')
cause='renamed before its data was synced'

setup() { python "$HERE/commit.py" first; }
workload() { python "$HERE/commit.py" second; }
check() { git fsck --full && git log --patch; }
