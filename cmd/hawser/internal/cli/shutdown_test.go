package cli

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestShutDown(t *testing.T) {
	for _, c := range []struct {
		name, cause, want string
		needs, takes      time.Duration
	}{
		{"slow", "", "result of stop", 31 * time.Second, 31 * time.Second},
		{"stuck", "", "check the disks", time.Hour, shutdownLimit},
		{"sick", "disk full", "result of stop", time.Second, time.Second},
		{"sick and stuck", "disk full", "disk full", time.Hour, sickShutdownLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			finished, err := shutDown(func() error {
				time.Sleep(c.needs)
				return errors.New("result of stop")
			}, func() string { return c.cause })
			if took := time.Since(begin); took != c.takes || finished != (c.needs == c.takes) || err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v, %v after %v, want %q after %v", c.name, finished, err, took, c.want, c.takes)
			}
			time.Sleep(c.needs)
		})
	}
}
