package api

import (
	"context"
	"net"
	"net/http"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestInitWaitsForStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := []error{syscall.ENOENT, syscall.ECONNREFUSED, syscall.EACCES, syscall.ENOENT}
		dials := 0
		c := newClient("", &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			dials++
			return nil, &net.OpError{Op: "dial", Err: results[min(dials, len(results))-1]}
		}})
		if err := c.Init(t.Context(), InitRequest{}); dials != 3 {
			t.Errorf("got %d attempts (%v), want 3", dials, err)
		}
		if err := c.Join(t.Context(), JoinRequest{}); !NotRunning(err) || dials <= 4 {
			t.Errorf("a server that never starts: %v after %d attempts", err, dials-3)
		}
	})
}
