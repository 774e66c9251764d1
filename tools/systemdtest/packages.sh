#!/bin/bash
# packages.sh OUT: builds this tree's package with two versions, into OUT/current and OUT/next,
# and that of the last release into OUT/released.
set -euo pipefail

release=a3df716f2224ebdb3f4072751fbdd0c42bab4889 # 0.7
out=$1 arch=$("$GO" env GOHOSTARCH)
PACKAGE_VERSION=1.1.0 tools/dist/build.sh "$out/current" "$arch"
PACKAGE_VERSION=1.1.1 tools/dist/build.sh "$out/next" "$arch"
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive $release | tar -x -C "$source"
(cd "$source" && PACKAGE_VERSION=1.0.0 tools/dist/build.sh "$out/released" "$arch")
