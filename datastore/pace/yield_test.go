package pace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// What a limit lets through a second, while a piece of 1 MiB takes so long.
func TestYielding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 100 << 20
		others := true
		y := NewYielding(rate, func() bool { return others })
		for _, x := range []struct {
			name        string
			others      bool
			urgent      bool
			took        time.Duration
			lasts       time.Duration
			least, most int // MiB in the last second
		}{
			{"there is room for all", true, false, 5 * time.Millisecond, 5 * time.Second, 95, 101},
			{"a little less", true, false, 8 * time.Millisecond, 2 * time.Second, 95, 101},
			{"others want the same", true, false, 30 * time.Millisecond, 5 * time.Second, 12, 14},
			{"they go on", true, false, 30 * time.Millisecond, 30 * time.Second, 12, 14},
			{"and it is urgent", true, true, 30 * time.Millisecond, 5 * time.Second, 95, 101},
			{"not any more", true, false, 30 * time.Millisecond, 5 * time.Second, 12, 14},
			{"they have gone", false, false, 30 * time.Millisecond, 2 * time.Second, 95, 101},
			{"they are back", true, false, 30 * time.Millisecond, 5 * time.Second, 12, 14},
			{"and have enough", true, false, 5 * time.Millisecond, 5 * time.Second, 95, 101},
		} {
			others = x.others
			begin, n := time.Now(), 0
			for end := begin.Add(x.lasts); time.Now().Before(end); {
				if err := y.Wait(context.Background(), 1<<20, x.urgent); err != nil {
					t.Fatal(err)
				}
				y.Took(1<<20, x.took) // as if by another worker
				if time.Until(end) < time.Second {
					n++
				}
			}
			if n < x.least || n > x.most {
				t.Errorf("%s: %d MiB/s, not %d to %d", x.name, n, x.least, x.most)
			}
		}
	})
}

func TestJobRate(t *testing.T) {
	for _, c := range []struct{ ssds, others, mib int }{{0, 3, 200}, {0, 24, 600}, {3, 4, 700}, {100, 0, 1500}, {0, 1000, 1500}} {
		if got := JobRate(c.ssds, c.others); got != int64(c.mib)<<20 {
			t.Errorf("%+v: got %d MiB/s", c, got>>20)
		}
	}
}
