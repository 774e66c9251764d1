# Unpacks the packages user-mode-linux and ktls-utils of the Debian suites $2... into $1/SUITE,
# with their libraries, and makes the programs linux and tlshd there use those.
# Debian 11 (bullseye) has no tlshd. Its guests get its own mount.nfs instead, and this machine's libraries.
set -eu
mkdir -p "$1"
folder=$(realpath "$1")
shift
mirror=$(sed -n 's/^URIs: *//p' /etc/apt/sources.list.d/debian.sources | head -n 1)
state=$(mktemp -d)
trap 'rm -rf "$state"' EXIT
apt() {
	apt-get -qq -o Dir::Etc::SourceList="$state/sources" -o Dir::Etc::SourceParts=/dev/null -o Dir::State::status=/dev/null \
		-o Dir::State::Lists="$state/lists" -o Dir::Cache="$state/cache" -o Acquire::Languages=none -o APT::Sandbox::User=root "$@"
}
command -v patchelf >/dev/null || apt-get -qq install -y --no-install-recommends patchelf >/dev/null
for suite; do
	root=$folder/$suite/root
	rm -rf "${folder:?}/$suite" "${state:?}"/*
	mkdir -p "$root" "$state/lists/partial" "$state/cache/archives/partial"
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$state/sources"
	apt update
	if [ "$suite" = bullseye ]; then
		(cd "$state/cache/archives" && apt download nfs-common)
	else
		apt install --download-only --no-install-recommends -y ktls-utils >/dev/null
	fi
	(cd "$state/cache/archives" && apt download user-mode-linux)
	for package in "$state"/cache/archives/*.deb; do dpkg -x "$package" "$root"; done
	ln -s root/usr/lib/uml/modules "$folder/$suite/modules"
	if [ "$suite" = bullseye ]; then
		cp "$root/usr/bin/linux.uml" "$folder/$suite/linux"
		continue
	fi
	libraries=$root/usr/lib/x86_64-linux-gnu
	patchelf --set-interpreter "$libraries/ld-linux-x86-64.so.2" --set-rpath "$libraries" --output "$folder/$suite/linux" "$root/usr/bin/linux.uml"
	# A guest may see this directory under another path.
	cat >"$folder/$suite/tlshd" <<-'END'
		#!/bin/sh
		root=$(dirname "$0")/root
		exec "$root/usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2" --library-path "$root/usr/lib/x86_64-linux-gnu" "$root/usr/sbin/tlshd" "$@"
	END
	chmod +x "$folder/$suite"/{linux,tlshd}
	echo "$suite: $("$folder/$suite/linux" --version)"
done
