# shellcheck shell=bash disable=SC2034
# A repository stays readable during a commit. Git syncs no directories, so it needs ext4's ordering of directory operations.
options=(--model ext4 --faults 'power-loss,torn-write')
cause='renamed before its data was synced'
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1
export GIT_AUTHOR_DATE=2020-01-01T00:00:00Z GIT_COMMITTER_DATE=2020-01-01T00:00:00Z

setup() {
  git init --quiet --template=
  git config user.name test
  git config user.email test@example.com
  git config core.logAllRefUpdates false
  git config maintenance.auto false
  git commit --quiet --allow-empty --message first
  echo data >file
}

workload() {
  [ "$CONFIGURATION" = faulty ] || git() { command git -c core.fsync=all "$@"; }
  git add file
  git commit --quiet --message second
}

check() { git fsck --full && git log --patch; }
