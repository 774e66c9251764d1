package repair

import "testing"

func TestPollWakesOnlyForChanges(t *testing.T) {
	up, down := []Store{{ID: 1, Up: true}}, []Store{{ID: 1}}
	for name, c := range map[string]struct {
		led, leads, balancing, want bool
		commits                     uint64
		stores                      []Store
	}{
		"idle":       {led: true, leads: true, stores: up},
		"follower":   {commits: 1, stores: down},
		"elected":    {leads: true, stores: up, want: true},
		"deposed":    {led: true, stores: up, want: true},
		"store down": {led: true, leads: true, stores: down, want: true},
		"commit":     {led: true, leads: true, stores: up, commits: 1, want: true},
		"rebalance":  {led: true, leads: true, stores: up, balancing: true, want: true},
	} {
		version := uint64(1)
		r := New(Config{Version: func() uint64 { return version }})
		r.leads, r.settled = c.led, r.inputsNow(up, false)
		version += c.commits
		r.Poll(c.leads, c.stores, c.balancing)
		if got := len(r.wake) > 0; got != c.want {
			t.Errorf("%s: woken is %v, want %v", name, got, c.want)
		}
	}
}
