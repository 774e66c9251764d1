package metrics

import (
	"strings"
	"syscall"
)

// SickReason maps the cause that a sick node reports to one of a fixed set of label
// values. The cause itself contains file names and would create unbounded series.
func SickReason(cause string) string {
	for _, r := range []struct{ text, label string }{
		{syscall.ENOSPC.Error(), "no_space"},
		{syscall.EDQUOT.Error(), "quota"},
		{syscall.EIO.Error(), "io_error"},
		{syscall.EROFS.Error(), "read_only"},
		{" hangs: ", "hang"},
	} {
		if strings.Contains(cause, r.text) {
			return r.label
		}
	}
	if cause == "" {
		return ""
	}
	return "other"
}
