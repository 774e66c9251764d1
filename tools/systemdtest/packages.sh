#!/bin/bash
# packages.sh OUT: builds this tree's package with two versions, into OUT/current and OUT/next,
# and that of the last release into OUT/released.
set -euo pipefail

release=05f42ff19eee0371115b60e29c33eff6a410c0b2 # 0.5
out=$1 arch=$("$GO" env GOHOSTARCH)
PACKAGE_VERSION=1.1.0 tools/dist/build.sh "$out/current" "$arch"
PACKAGE_VERSION=1.1.1 tools/dist/build.sh "$out/next" "$arch"
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive $release | tar -x -C "$source"
(cd "$source" && PACKAGE_VERSION=1.0.0 tools/dist/build.sh "$out/released" "$arch")
