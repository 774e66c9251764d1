#!/bin/bash
# screenshot.sh HAWSER PNG: takes a picture of the top of the web page. Run by `make screenshot`.
#
# The cluster runs on loopback, from PORT on, and has a rate-limited load for LOAD_SECONDS.
# Each node gets an empty file system in a sparse file, so the script needs root.
# The picture ends above the table of disks, which shows paths of this machine.
set -euo pipefail
[ -n "${SCREENSHOT_MOUNTS:-}" ] || SCREENSHOT_MOUNTS=private exec unshare --mount "$0" "$@"
hawser=$1 png=$2 port=${PORT:-22049} seconds=${LOAD_SECONDS:-225}
page=http://127.0.0.1:$((port + 50))/

fail() { echo "$*" >&2; exit 1; }

work=$(mktemp -d)
cleanup() {
	kill $(jobs -p) 2>/dev/null || true
	wait
	umount --quiet "$work"/n?/data || true
	rm -rf "$work"
}
trap cleanup EXIT

for node in n1 n2 n3; do
	mkdir -p "$work/$node/data"
	mkfs.ext4 -q -m 0 -T largefile4 -J size=64 "$work/$node.img" 1T
	mount -o loop "$work/$node.img" "$work/$node/data"
done

"$hawser" dev --dir "$work" --port "$port" >"$work/dev.log" 2>&1 &
until grep -qs 'The web page is at' "$work/dev.log"; do
	kill -0 $! 2>/dev/null || fail "the cluster did not start: $(<"$work/dev.log")"
	sleep 1
done

export HAWSER_CONFIG=$work/n1/hawser.yaml
"$hawser" export add /main '127.0.0.1(rw,no_root_squash,insecure)' >/dev/null
"$hawser" export remove / >/dev/null

# load NODE WORKLOAD FLAGS... runs a workload through a node until after the picture is taken.
load() {
	"$hawser" bench nfs "127.0.0.1:$((port + $1 - 1))/main" --workloads "$2" --jobs 1 --size 32MiB --block 1MiB \
		--warmup 0 --runs 1 --duration "$((seconds + 300))s" --timeout 20s "${@:3}" >"$work/$2.log" 2>&1 &
}
load 1 seq-read --rate 20
load 2 rand-write --rate 4 --random-block 1MiB
load 3 rand-read --rate 60 --random-block 64KiB
sleep "$seconds"

flags=(--headless --disable-gpu --no-first-run --disable-background-networking --disable-component-update --disable-sync --no-proxy-server
	--host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.*' --user-data-dir="$work/chromium" --hide-scrollbars --window-size=1360,704 --no-sandbox)
for _ in 1 2 3; do # on a busy machine, the page may lack an answer
	html=$(timeout 100 chromium "${flags[@]}" --dump-dom --screenshot="$work/page.png" "$page" 2>"$work/chromium.log") ||
		fail "chromium has failed: $(<"$work/chromium.log")"
	[ "$(jobs -rp | wc -l)" = 4 ] || fail "the cluster or a load has ended: $(cat "$work"/*.log)"
	top=${html%%'<section id="nodes"'*}
	if [[ $top == *'All is well'* && $top != *Notice:* && $top != *'<dd>–'* && ${top#*'<main>'} != *'note warn'* ]]; then
		cp "$work/page.png" "$png"
		exit
	fi
done
fail "the page shows a problem, a notice or old figures: $("$hawser" status)"
