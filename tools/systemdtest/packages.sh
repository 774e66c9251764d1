#!/bin/bash
# packages.sh OUT: builds this tree's package with two versions, into OUT/current and OUT/next,
# and that of the last release into OUT/released.
set -euo pipefail

release=037e7c4a9f7c4d0c26558311f08699f785dfbb0c # 0.8
out=$1 arch=$("$GO" env GOHOSTARCH)
PACKAGE_VERSION=1.1.0 tools/dist/build.sh "$out/current" "$arch"
PACKAGE_VERSION=1.1.1 tools/dist/build.sh "$out/next" "$arch"
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive $release | tar -x -C "$source"
(cd "$source" && PACKAGE_VERSION=1.0.0 tools/dist/build.sh "$out/released" "$arch")
