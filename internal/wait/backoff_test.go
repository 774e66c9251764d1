package wait

import (
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDelays(t *testing.T) {
	for _, c := range []struct {
		Backoff
		want []time.Duration
	}{
		{Backoff{First: 5, Max: 30}, []time.Duration{5, 10, 20, 30, 30}},
		{Backoff{First: 1, Max: 10, Factor: 3}, []time.Duration{1, 3, 9, 10, 10}},
		{Backoff{First: 7, Max: 3}, []time.Duration{7, 3, 3}},
	} {
		for range 2 {
			var got []time.Duration
			for range c.want {
				got = append(got, c.Next())
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%+v: got %d, want %d", c.Backoff, got, c.want)
			}
			c.Reset()
		}
		if got := c.Delay(math.MaxInt); got != c.Max {
			t.Errorf("%+v: the last delay is %d", c.Backoff, got)
		}
	}
}

func TestBackoffSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		b, start := Backoff{First: time.Second, Max: time.Minute}, time.Now()
		var woke []time.Duration
		for b.Sleep(ctx) {
			woke = append(woke, time.Since(start))
		}
		if !slices.Equal(woke, []time.Duration{time.Second, 3 * time.Second}) || time.Since(start) != 4*time.Second {
			t.Errorf("woke after %v, and ended after %v", woke, time.Since(start))
		}
	})
}
