package volume

import (
	"strings"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// CheckName returns why name cannot be an entry of a directory, or OK: EINVAL
// for an empty one, ENAMETOOLONG for one of more than cluster.MaxName bytes,
// EBADNAME for one that has '/' or NUL, or is "." or "..". Names are bytes in any
// encoding.
func CheckName(name string) cluster.Errno {
	switch {
	case name == "":
		return cluster.EINVAL
	case len(name) > cluster.MaxName:
		return cluster.ENAMETOOLONG
	case name == "." || name == "..":
		return cluster.EBADNAME
	case strings.IndexByte(name, '/') >= 0 || strings.IndexByte(name, 0) >= 0:
		return cluster.EBADNAME
	}
	return cluster.OK
}

// byteNames is set in the kind of a command with a name that is not UTF-8. The plain kinds must
// reject such names, so that old logs replay unchanged. Both kinds have the same body and
// handler.
const byteNames fsm.Kind = 0x80

// IsCreate reports whether commands of a kind are Creates.
func IsCreate(kind fsm.Kind) bool { return kind&^byteNames == KindCreate }

// kindFor returns the variant of kind that accepts name.
func kindFor(kind fsm.Kind, name string) fsm.Kind {
	if utf8.ValidString(name) {
		return kind
	}
	return kind | byteNames
}

// checkEncoding returns EBADNAME unless the current command's kind accepts name.
func checkEncoding(tx *fsm.Tx, name string) cluster.Errno {
	if kindFor(tx.Kind(), name) != tx.Kind() {
		return cluster.EBADNAME
	}
	return cluster.OK
}
