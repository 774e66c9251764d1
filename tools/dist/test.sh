#!/bin/bash
# Installs, upgrades and removes the packages in private roots, where systemctl only
# records its arguments. Run by `make test-package`.
set -Eeuo pipefail
trap 'echo "FAIL: line $LINENO: $BASH_COMMAND" >&2' ERR

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
old=1.0.0~rc1 new=1.0.0+git1.abc
for version in $old $new; do
	PACKAGE_VERSION=$version tools/dist/build.sh "$work/$version" "$("$GO" env GOHOSTARCH)"
done
(cd "$work/$new" && sha256sum --check --quiet SHA256SUMS)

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
	grep -q "^===== github.com/hashicorp/raft@" "$root$1/share/hawser/THIRD-PARTY-LICENSES"
}

# This root has no C library, so only a static binary runs.
root=$work/tar
mkdir -p "$root/usr/local"
tar -C "$root/usr/local" -xf "$work/$new"/*.tar.gz
check_files /usr/local $new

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
