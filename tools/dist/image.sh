#!/bin/bash
# image.sh PREFIX ARCH VERSION FILE: writes an OCI archive with the program and the licenses in PREFIX. Run by build.sh.
#
# The first layer is unpacked from the packages of this machine's Debian release, in place of a base image.
# None of their programs runs, so this needs neither root nor an emulator.
set -euo pipefail

prefix=$1 arch=$2 version=$3 file=$4
# The server looks up users with getent and id, and hooks need a shell. The chart's scripts need bash, curl
# and jq, and the pod in training-images.yaml needs mountpoint and umount.
packages=(base-files base-passwd bash ca-certificates coreutils curl dash grep jq libc-bin mount sed util-linux)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{lists/partial,cache/archives/partial}
# apt gets a state of its own. It omits the machine's other repositories, and its hooks for updates.
cat >"$work/apt.conf" <<END
#clear APT::Update;
#clear APT::Architectures;
APT { Architecture "$arch"; Architectures { "$arch"; }; Sandbox::User "$(id -un)"; Update::Error-Mode "any"; };
Dir { State::Lists "$work/lists"; State::status "/dev/null"; State::extended_states "$work/states"; Cache "$work/cache"; };
Acquire::Languages "none";
END
sources=/etc/apt/sources.list.d/debian.sources
[ -f $sources ] || sources=/etc/apt/sources.list
apt() { apt-get -qq -c "$work/apt.conf" -o Dir::Etc::SourceList=$sources -o Dir::Etc::SourceParts=/dev/null "$@"; }
apt update
apt install --download-only --no-install-recommends -y "${packages[@]}" >/dev/null

root=$work/debian
mkdir -p "$root"/{usr/{bin,sbin,lib,lib64},var/lib/dpkg/status.d}
ln -s usr/{bin,sbin,lib,lib64} "$root"
for package in "$work"/cache/archives/*.deb; do
	dpkg-deb --fsys-tarfile "$package" |
		tar -x -C "$root" --preserve-permissions --no-same-owner --keep-directory-symlink --exclude=./usr/share/{man,info,locale}
	# Vulnerability scanners read these records.
	dpkg-deb --field "$package" >"$root/var/lib/dpkg/status.d/$(dpkg-deb --field "$package" Package)"
done
find "$root/usr/share/doc" -type f ! -name copyright -delete
chmod -R ug-s "$root"
# The packages' scripts would write these files.
cp "$root/usr/share/base-passwd/passwd.master" "$root/etc/passwd"
cp "$root/usr/share/base-passwd/group.master" "$root/etc/group"
cp "$root/usr/share/libc-bin/nsswitch.conf" "$root/etc"
sed -s '$a\' "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"

install -Dm755 -t "$work/hawser/usr/local/bin" "$prefix/bin/hawser"
install -Dm644 -t "$work/hawser/usr/share/doc/hawser" "$prefix"/share/{doc/hawser/LICENSE,hawser/THIRD-PARTY-LICENSES}
mkdir -p "$work"/hawser/{etc,var/lib}/hawser

pack() { tar -C "$1" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -cf "$2" .; }
created=$(date -u -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)
image=$work/oci:localhost/hawser:${version//[+~]/-}
umoci init --layout "$work/oci"
umoci new --image "$image"
for layer in debian hawser; do
	pack "$work/$layer" "$work/layer.tar"
	umoci raw add-layer --image "$image" --history.created "$created" --history.created_by $layer "$work/layer.tar"
done
umoci config --image "$image" --no-history --created "$created" --os linux --architecture "$arch" \
	--config.entrypoint hawser --config.cmd server --config.env PATH=/usr/local/bin:/usr/sbin:/usr/bin \
	--config.exposedports 2049/tcp --config.exposedports 7420/tcp --config.exposedports 9742/tcp \
	--config.label org.opencontainers.image.title=hawser --config.label "org.opencontainers.image.version=$version"
umoci gc --layout "$work/oci"
chmod -R u=rwX,go=rX "$work/oci"
pack "$work/oci" "$file"
