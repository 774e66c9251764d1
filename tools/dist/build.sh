#!/bin/bash
# build.sh OUT ARCH...: replaces the packages in OUT. Run by `make package`.
# With RDMA=1, it builds hawser-rdma instead, which links rdma-core and so needs a native compiler.
# With OCI=yes, it also writes OCI images.
# SIGNING_KEY names a file with an OpenPGP secret key, which SIGNING_PASSPHRASE unlocks.
#
# Without a key, the output depends only on the source, the time of its commit and the Go toolchain.
# An image also depends on the current versions of its Debian packages.
set -euo pipefail
umask 022

fail() { echo "$*" >&2; exit 2; }

out=$(realpath -m "$1") dist=$PWD/tools/dist
shift
[[ " $*" =~ ^( amd64| arm64)+$ ]] || fail "ARCHES is '$*': use amd64, arm64 or both, separated by a space"
version=${PACKAGE_VERSION:-$(<cmd/hawser/VERSION)}
[[ $version =~ ^[0-9][0-9A-Za-z.+~]*$ ]] || fail "invalid version '$version': set PACKAGE_VERSION to one such as 1.2.0 or 1.2.0~rc1"
if [ -e .git ]; then
	SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
else # `git archive` gives every file the time of the commit
	SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(stat -c %Y go.mod)}
fi
# The linker drops debug information, so the compiler need not write any. The build then shares the cache of the tests.
GOFLAGS="$("$GO" env GOFLAGS) -trimpath -buildvcs=false -gcflags=all=-dwarf=false"
export SOURCE_DATE_EPOCH GOFLAGS CGO_ENABLED=0 GOAMD64=v1 GOARM64=v8.0 TZ=UTC LC_ALL=C
if [ -n "${SIGNING_KEY:-}" ]; then
	[ -f "$SIGNING_KEY" ] || fail "SIGNING_KEY is '$SIGNING_KEY': name a file with the output of 'gpg --export-secret-keys KEY'"
	SIGNING_KEY=$(realpath "$SIGNING_KEY")
	export SIGNING_KEY NFPM_PASSPHRASE=${SIGNING_PASSPHRASE:-}
fi
if [ "${OCI:-}" = yes ] && ! { command -v umoci && grep -qx ID=debian /etc/os-release; } >/dev/null; then
	echo 'NO OCI IMAGE: it needs a Debian machine with the package umoci' >&2
	OCI=no
fi
name=hawser cgo=0 tags=
[ -z "${RDMA:-}" ] || name=hawser-rdma cgo=1 tags=rdmacore

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
if [ -e .git ]; then # untracked files must reach neither the program nor the manual
	mkdir "$work/source"
	git ls-files -z -- . :!testdata | tar --null --ignore-failed-read -cf - -T - | tar -C "$work/source" -xf -
	cd "$work/source"
fi
# The tarball holds the prefix as it is. nfpm.yaml maps it to /usr.
prefix=$work/prefix
"$GO" run ./cmd/hawser/internal/gen/manual "$prefix/share" "$version"
gzip -9n "$prefix"/share/man/man1/*
find conf -maxdepth 1 -regex '.*\.\(yaml\|json\)' -exec install -Dm644 -t "$prefix/share/hawser" {} +
install -Dm644 -t "$prefix/share/hawser/ansible" conf/ansible/*.yaml
install -Dm644 -t "$prefix/share/doc/hawser" README.md CHANGELOG.md LICENSE
cp -r --no-preserve=mode docs "$prefix/share/doc/hawser"
rm "$prefix"/share/doc/hawser/docs/*.go
# The manual links to these files.
find conf -regex '.*\.\(yaml\|json\|service\)' -not -path '*/templates/*' -exec cp --parents --no-preserve=mode -t "$prefix/share/doc/hawser" {} +
install -Dm644 -t "$prefix/lib/systemd/system" conf/hawser.service
sed 's|/usr/local/bin/|/usr/bin/|' conf/hawser.service >"$work/hawser.service"
install -m644 -t "$work" "$dist"/{nfpm.yaml,needrestart.conf,postinstall.sh,preremove.sh,postremove.sh}
[ $name = hawser ] || sed "s/^name: .*/name: $name/" "$dist/nfpm.yaml" "$dist/rdma.yaml" >"$work/nfpm.yaml"
mkdir "$work/out"

for arch; do
	echo "building $name $version for $arch"
	CGO_ENABLED=$cgo GOOS=linux GOARCH=$arch "$GO" build -tags "$tags" -ldflags "-w -X main.version=$version" -o "$prefix/bin/hawser" ./cmd/hawser
	CGO_ENABLED=$cgo GOOS=linux GOARCH=$arch "$dist/licenses.sh" >"$prefix/share/hawser/THIRD-PARTY-LICENSES"
	cp "$prefix/share/hawser/THIRD-PARTY-LICENSES" "$work/out/${name}_${version}_licenses_$arch.txt"
	# nfpm keeps the times of the files in a tree.
	find "$prefix" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
	for format in deb rpm; do
		(cd "$work" && ARCH=$arch VERSION=$version "$NFPM" package --packager $format --target out >/dev/null)
	done
	# Without directory entries, unpacking leaves the modes in /usr/local alone.
	find "$prefix" -type f -printf '%P\n' | sort |
		tar -C "$prefix" --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -cf - -T - |
		gzip -n >"$work/out/${name}_${version}_linux_$arch.tar.gz"
	[ "${OCI:-}" != yes ] || "$dist/image.sh" "$prefix" "$arch" "$version" "$work/out/${name}_${version}_oci_$arch.tar"
done

(cd "$work/out" && sha256sum hawser* >SHA256SUMS)
[ -z "${SIGNING_KEY:-}" ] || "$dist/sign.sh" "$work/out/SHA256SUMS"
mkdir -p "$out"
rm -f "$out"/hawser[-_]*.{deb,rpm,tar,tar.gz,txt} "$out/SHA256SUMS.asc"
mv "$work"/out/* "$out"
ls -1d "$out"/*
