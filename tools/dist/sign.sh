#!/bin/bash
# sign.sh FILE: writes FILE.asc, a detached signature with the key in the file $SIGNING_KEY.
# It uses a keyring of its own, so the user's keyring is neither read nor changed.
set -euo pipefail

GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill gpg-agent; rm -rf "$GNUPGHOME"' EXIT
gpg --batch --quiet --import "$SIGNING_KEY"
printf '%s\n' "${SIGNING_PASSPHRASE:-}" | gpg --batch --quiet --pinentry-mode loopback --passphrase-fd 0 --armor --detach-sign "$1"
