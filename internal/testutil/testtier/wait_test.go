package testtier

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 10 * time.Second
		for _, c := range []struct {
			ready, latest time.Duration
			want          error
		}{
			{0, 0, nil},
			{50 * time.Millisecond, 55 * time.Millisecond, nil},
			{5 * time.Second, 5100 * time.Millisecond, nil},
			{time.Hour, limit + 100*time.Millisecond, io.EOF},
		} {
			began := time.Now()
			err := Poll(limit, func() error {
				if time.Since(began) < c.ready {
					return io.EOF
				}
				return nil
			})
			if took := time.Since(began); err != c.want || took < min(c.ready, limit) || took > c.latest {
				t.Errorf("ready after %v: got %v after %v, want %v within %v", c.ready, err, took, c.want, c.latest)
			}
		}
	})
}

func TestWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		later := func() bool { return time.Since(began) >= time.Minute }
		if Within(time.Second, later) || time.Since(began) < time.Second {
			t.Errorf("got success, or gave up after %v; want a failure after a second", time.Since(began))
		}
		if !Within(time.Hour, later) {
			t.Error("the condition held in time, but was not noticed")
		}
	})
}
