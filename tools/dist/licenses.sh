#!/bin/bash
# Prints the licenses and notices of the modules that the binary links for $GOARCH.
set -euo pipefail

modules=$("$GO" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/hawser | LC_ALL=C sort -u)

echo 'Hawser includes the Go modules below, unmodified. "go mod download MODULE@VERSION" fetches their source code.'
if [[ $modules == *github.com/golang/freetype@* ]]; then
	echo 'This software is based in part on the work of the FreeType Team (www.freetype.org), used under the FreeType License.'
fi
if [[ $modules == *github.com/go-analyze/charts@* ]]; then
	echo 'It embeds fonts by the Roboto and Noto Project Authors, under the SIL Open Font License.'
fi

# Some distributions have no LICENSE in GOROOT. That of x/sys is the same.
printf '\n===== The Go standard library\n\n'
cat "$("$GO" list -m -f '{{.Dir}}' golang.org/x/sys)/LICENSE"

while read -r module dir; do
	files=$(cd "$dir" && find . -regextype egrep -type f -iregex '.*/((un)?licen[cs]e|copying|notice|patents|ofl\.).*' \
		! -regex '.*/testdata/.*|.*\.(go|sh)|.*/gpl\.txt' -printf '%P\n' | LC_ALL=C sort)
	[ -n "$files" ] || { echo "$module has no license file" >&2; exit 1; }
	while read -r file; do
		printf '\n===== %s: %s\n\n' "$module" "$file"
		iconv -f UTF-8 -t UTF-8 "$dir/$file" &>/dev/null && cat "$dir/$file" || iconv -f LATIN1 -t UTF-8 "$dir/$file"
	done <<<"$files"
done <<<"$modules"
