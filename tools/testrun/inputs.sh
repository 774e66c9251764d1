#!/bin/bash
# inputs.sh COMMAND...: runs a command with digests of the tests' inputs that Go's test cache cannot see.
#
# The cache sees a test's program, and the variables and the module's files that this process reads
# while tests run. It misses the machine, the date, what is read at start-up, and what children read.
set -euo pipefail
shopt -s inherit_errexit

machine() {
	date -u +%F
	uname -a
	id
	cksum /var/lib/dpkg/status 2>&1 || true # the guests' kernel and programs
	[ -z "${HAWSER_TEST_KERNEL:-}" ] || ls -lLR --full-time "$HAWSER_TEST_KERNEL"
	env | { grep -E '^(CI|GOGC|GOMAXPROCS|GOMEMLIMIT|TZ|(HAWSER|RAPID)_\w*)=' || true; } | sort
}

programs() {
	# A stamp of the commit would change the digest with every edit of any file.
	# The embedded manual would change it with every edit of a page, so package main counts by its source.
	"${GO:-go}" list -buildvcs=false -tags mutation -deps -export -f '{{.ImportPath}} {{.BuildID}}' ./cmd/hawser ./tools/systest/work |
		grep -vE '^github.com/hawserfs/hawser/(docs|cmd/hawser) '
	cat cmd/hawser/*.go cmd/hawser/VERSION docs/*.go tools/systest/testdata/*
}

digest() { "$1" | sha256sum | cut -c -32; }

# GODEBUG is part of every test's key in the cache, and programs ignore a setting that they do not know.
GODEBUG="${GODEBUG:+$GODEBUG,}hawsermachine=$(digest machine)"
# The tests that build a program read this variable. See serverproc.DependOnSource.
TEST_PROGRAMS_DIGEST=$(digest programs)
export GODEBUG TEST_PROGRAMS_DIGEST
exec "$@"
