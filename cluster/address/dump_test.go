package address

import (
	"errors"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestDump(t *testing.T) {
	for _, c := range []struct {
		failure         error
		failures, calls int
		want            []int
	}{
		{netlink.ErrDumpInterrupted, 3, 4, []int{1, 2}},
		{netlink.ErrDumpInterrupted, 1000, dumpAttempts, nil},
		{unix.EPERM, 1, 1, nil},
	} {
		calls := 0
		got, err := dump(func() ([]int, error) {
			if calls++; calls <= c.failures {
				return []int{1}, c.failure
			}
			return []int{1, 2}, nil
		})
		if !slices.Equal(got, c.want) || calls != c.calls || errors.Is(err, c.failure) != (c.want == nil) {
			t.Errorf("got %v, %v after %d calls; want %v after %d", got, err, calls, c.want, c.calls)
		}
	}
}
