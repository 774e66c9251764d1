#!/bin/bash
# Checks that the packages are reproducible and can be signed. Then installs, upgrades and removes
# them in private roots, where systemctl only records its arguments. Run by `make test-package`.
# With OCI=yes, it also builds and runs the image.
set -Eeuo pipefail
trap 'echo "FAIL: line $LINENO: $BASH_COMMAND" >&2' ERR

work=$(mktemp -d)
export GNUPGHOME=$work/gnupg
mkdir -m700 "$GNUPGHOME"
trap 'gpgconf --kill gpg-agent; rm -rf "$work"' EXIT
unset PACKAGE_VERSION SIGNING_KEY SOURCE_DATE_EPOCH
arch=$("$GO" env GOHOSTARCH)

# The release upgrades a candidate, which is signed with a key that exists only for this test.
new=$(<cmd/hawser/VERSION)
old=$new~rc1
gpg() { command gpg --batch --quiet --pinentry-mode loopback --passphrase 'a test' "$@"; }
gpg --quick-generate-key 'Hawser test' rsa3072 sign never
gpg --export-secret-keys >"$work/secret.gpg"
gpg --export >"$work/public.gpg"
gpg --export --armor >"$work/public.asc"

# copy_source DIR copies the tracked files as `git archive` would, but with their uncommitted changes.
copy_source() {
	mkdir "$1"
	git ls-files -z -- . :!testdata |
		tar --null --ignore-failed-read --mtime="@$(git log -1 --format=%ct)" -cf - -T - | (umask 077 && tar -C "$1" --no-same-permissions -xf -)
}

# The candidate comes from a checkout with untracked files, which must stay out of it.
copy_source "$work/checkout"
(
	cd "$work/checkout"
	git init --quiet
	git add --all
	echo private | tee docs/untracked.md conf/untracked.yaml cmd/hawser/untracked.go >/dev/null
	SOURCE_DATE_EPOCH=$(stat -c %Y go.mod) PACKAGE_VERSION=$old SIGNING_KEY=$work/secret.gpg SIGNING_PASSPHRASE='a test' \
		OCI=no tools/dist/build.sh "$work/$old" "$arch"
)
[[ $(tar -tf "$work/$old"/*.tar.gz) != *untracked* ]]
tools/dist/build.sh "$work/$new" "$arch"

for version in $old $new; do
	(cd "$work/$version" && sha256sum --check --quiet SHA256SUMS && [[ $(ls hawser* | wc -l) == $(wc -l <SHA256SUMS) ]])
done
gpgv --quiet --keyring "$work/public.gpg" "$work/$old"/SHA256SUMS{.asc,}
ar p "$work/$old"/*.deb _gpgorigin >"$work/deb.asc"
ar p "$work/$old"/*.deb debian-binary control.tar.gz data.tar.gz | gpgv --quiet --keyring "$work/public.gpg" "$work/deb.asc" -
rpmkeys --dbpath "$work/keys" --import "$work/public.asc"
[[ $(rpmkeys --dbpath "$work/keys" --checksig "$work/$old"/*.rpm) == *': digests signatures OK' ]]
[[ $(rpmkeys --dbpath "$work/keys" --checksig "$work/$new"/*.rpm) == *': digests OK' ]]

# Build the release again as if from a source archive: in another directory, without git, and with
# another umask and time zone. A user namespace, where there is one, also changes the user's id.
copy=$work/elsewhere
copy_source "$copy"
as_other=(unshare --map-user=1234 --map-group=1234)
"${as_other[@]}" true || as_other=()
(cd "$copy" && umask 077 && TZ=EAST-14 GOFLAGS= GOAMD64=v2 GOARM64=v8.1 "${as_other[@]}" tools/dist/build.sh "$work/again" "$arch")
diff -r "$work/$new" "$work/again"

[ "${OCI:-}" != yes ] || tools/dist/testimage.sh "$work/$new"/*_oci_*.tar "$new"

install_deb() { dpkg --root "$root" --log /dev/null --path-include '*' --refuse-downgrade --install "$work/$1"/*.deb; }
remove_deb() { dpkg --root "$root" --log /dev/null --purge hawser; }
install_rpm() { rpm --root "$root" --dbpath /rpmdb --nodeps --upgrade "$work/$1"/*.rpm; }
remove_rpm() { rpm --root "$root" --dbpath /rpmdb --erase hawser; }

# check_files PREFIX VERSION
check_files() {
	program=$(sed -n 's/^ExecStart=\([^ ]*\).*/\1/p' "$root$1/lib/systemd/system/hawser.service")
	[[ $(chroot "$root" "$program" version) == *" $2 "* ]]
	chroot "$root" "$program" config check "$1/share/hawser/hawser.example.yaml"
	ls "$root$1"/share/{man/man1/hawser{,-cluster-init}.1.gz,bash-completion/*/hawser,zsh/*/_hawser,fish/*/hawser.fish} >/dev/null
	ls "$root$1"/share/hawser/ansible/{hawser,inventory.example,inventory.twelve}.yaml >/dev/null
	grep -q "alert: HawserCritical" "$root$1/share/hawser/prometheus-rules.yaml"
	grep -q "^===== github.com/hashicorp/raft@" "$root$1/share/hawser/THIRD-PARTY-LICENSES"
}

# This root has no C library, so only a static binary runs.
root=$work/tar
mkdir -p "$root/usr/local"
tar -C "$root/usr/local" -xf "$work/$new"/*.tar.gz
check_files /usr/local $new
# The list names exactly the modules in the binary, each with a license.
diff <("$GO" version -m "$root/usr/local/bin/hawser" | awk '$1 == "dep" { print $2 "@" $3 }' | LC_ALL=C sort) \
	<(sed -n '/^===== The modules/,/^===== The Go/p' "$work/$new"/*_licenses_*.txt | awk '$1 ~ /@/ && NF > 1 { print $1 }')
grep -qx 'github.com/hashicorp/raft@[^ ]* MPL-2.0' "$work/$new"/*_licenses_*.txt

for format in deb rpm; do
	root=$work/$format
	mkdir -p "$root"/{run/systemd/system,usr/bin,var/lib/{dpkg,hawser}}
	{ echo /bin/sh; ldd /bin/sh | grep -o '/[^ ]*'; } | xargs cp -L --parents -t "$root"
	printf '#!/bin/sh\necho "$*" >>/calls\n[ "$2" != is-active ] || [ -e /var/lib/hawser/data ]\n' >"$root/usr/bin/systemctl"
	chmod +x "$root/usr/bin/systemctl"

	install_$format $old
	check_files /usr $old
	kept=("$root"/{etc/hawser/hawser.yaml,var/lib/hawser/data})
	echo '# mine' | tee "${kept[@]}" >/dev/null

	install_$format $new
	check_files /usr $new
	[[ $(LC_ALL=C sort -u "$root/calls") == $'--quiet is-active hawser\ndaemon-reload' ]]

	remove_$format
	grep -qx 'disable --now hawser' "$root/calls"
	[[ $(find "$root/usr" -name '*hawser*') == '' ]]
	[[ $(cat "${kept[@]}") == $'# mine\n# mine' ]]
done
echo PASS
