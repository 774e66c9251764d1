#!/bin/bash
# Lists the modules that the binary links for $GOARCH with the names of their licenses, and then
# prints those licenses and notices.
set -euo pipefail

modules=$("$GO" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/hawser | LC_ALL=C sort -u)

echo 'Hawser includes the Go modules below, unmodified. "go mod download MODULE@VERSION" fetches their source code.'
if [[ $modules == *github.com/golang/freetype@* ]]; then
	echo 'This software is based in part on the work of the FreeType Team (www.freetype.org), used under the FreeType License.'
fi
if [[ $modules == *github.com/go-analyze/charts@* ]]; then
	echo 'It embeds fonts by the Roboto and Noto Project Authors, under the SIL Open Font License.'
fi

# license_files DIR: lists the licenses and notices of a module.
license_files() {
	(cd "$1" && find . -regextype egrep -type f -iregex '.*/((un)?licen[cs]e|copying|notice|patents|ofl\.).*' \
		! -regex '.*/testdata/.*|.*\.(go|sh)|.*/gpl\.txt' -printf '%P\n' | LC_ALL=C sort)
}

# license_names FILE: prints the SPDX identifier of each license in a file.
license_names() {
	local text
	text=$(LC_ALL=C tr -cs 'A-Za-z0-9.' ' ' <"$1" | LC_ALL=C tr A-Z a-z)
	[[ $text != *'apache license version 2.0'* ]] || echo Apache-2.0
	[[ $text != *'mozilla public license version 2.0'* ]] || echo MPL-2.0
	[[ $text != *'permission is hereby granted free of charge to any person obtaining a copy of this software'* ]] || echo MIT
	[[ $text != *'for any purpose with or without fee is hereby granted provided that'* ]] || echo ISC
	[[ $text != *'released into the public domain'* ]] || echo Unlicense
	[[ $text != *'cc0 1.0'* ]] || echo CC0-1.0
	[[ $text != *'sil open font license version 1.1'* ]] || echo OFL-1.1
	[[ $text != *'the freetype project license'* ]] || echo FTL
	case $text in
	*'redistributions in binary form must reproduce'*'endorse or promote'*) echo BSD-3-Clause ;;
	*'redistributions in binary form must reproduce'*) echo BSD-2-Clause ;;
	esac
}

printf '\n===== The modules, and the licenses that each contains\n\n'
while read -r module dir; do
	names=$(license_files "$dir" | while read -r file; do license_names "$dir/$file"; done | LC_ALL=C sort -u | paste -sd ' ')
	[ -n "$names" ] || { echo "$module has no known license: review it, and add it to $0" >&2; exit 1; }
	echo "$module $names"
done <<<"$modules"

# Some distributions have no LICENSE in GOROOT. That of x/sys is the same.
printf '\n===== The Go standard library\n\n'
cat "$("$GO" list -m -f '{{.Dir}}' golang.org/x/sys)/LICENSE"

while read -r module dir; do
	license_files "$dir" | while read -r file; do
		printf '\n===== %s: %s\n\n' "$module" "$file"
		iconv -f UTF-8 -t UTF-8 "$dir/$file" &>/dev/null && cat "$dir/$file" || iconv -f LATIN1 -t UTF-8 "$dir/$file"
	done
done <<<"$modules"
