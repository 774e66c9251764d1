#!/bin/bash
# Prints a package version that dpkg and rpm order correctly: 1.2.0 at the tag v1.2.0,
# 1.2.0~rc1 at v1.2.0-rc1, and 1.2.0+gitTIME.COMMIT after a tag. Without a tag, the base is 0.0.0.
set -euo pipefail

if ! commit=$(TZ=UTC git log -1 --abbrev=7 --date=format-local:%Y%m%d%H%M%S --format=%cd.%h); then
	echo 'cannot derive a version without git: set PACKAGE_VERSION' >&2
	exit 1
fi
tag=$(git describe --tags --abbrev=0 --match 'v[0-9]*' 2>/dev/null || echo v0.0.0)
version=$(tr - '~' <<<"${tag#v}")
if ! git diff --quiet HEAD; then
	version+=+git$commit.dirty
elif [ -z "$(git tag --points-at HEAD --list "$tag")" ]; then
	version+=+git$commit
fi
echo "$version"
