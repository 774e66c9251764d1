package api

import (
	"context"
	"errors"
	"net/http"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

const (
	startupWait = 10 * time.Second
	startupPoll = 100 * time.Millisecond
)

// NotRunning reports whether a request was not sent because no server listens on the socket.
func NotRunning(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED)
}

// postWhenStarted sends a node's first request. `systemctl start` returns before the server listens.
func (c *Client) postWhenStarted(ctx context.Context, path string, in any) error {
	for start := time.Now(); ; {
		err := c.do(ctx, http.MethodPost, path, in, nil)
		if !NotRunning(err) || time.Since(start) >= startupWait || !wait.Sleep(ctx, startupPoll) {
			return err
		}
	}
}
