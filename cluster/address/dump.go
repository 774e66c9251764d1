package address

import (
	"errors"

	"github.com/vishvananda/netlink"
)

// dumpAttempts bounds the retries of a netlink dump.
const dumpAttempts = 20

// dump returns a consistent result of list. The kernel marks a dump as interrupted
// when its table changes meanwhile; entries may then be missing.
func dump[T any](list func() ([]T, error)) ([]T, error) {
	for attempt := 1; ; attempt++ {
		items, err := list()
		if err == nil {
			return items, nil
		}
		if !errors.Is(err, netlink.ErrDumpInterrupted) || attempt == dumpAttempts {
			return nil, err
		}
	}
}
