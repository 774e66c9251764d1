package conformance

import (
	"errors"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// stat fails the case unless the RPC was accepted with the error status want.
func stat(t *T, err error, want oncrpc.AcceptStat) *oncrpc.CallError {
	var e *oncrpc.CallError
	if !errors.As(err, &e) || e.Denied {
		t.Fatalf("the call was answered %v, not %v", err, want)
	}
	Equal(t, "accept_stat", e.Stat, want)
	return e
}
