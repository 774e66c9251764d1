package nfs3

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

func TestReaddir(t *testing.T) {
	r := newRig(t)
	want := []string{".", ".."}
	for i := range 100 {
		want = append(want, fmt.Sprintf("%03d", i))
		r.group.do(otherCreate(want[i+2], cluster.TypeRegular))
	}
	for proc, counts := range map[uint32]words{procReaddir: {600}, procReaddirplus: {600, 600}} {
		var got []string
		for cookie, eof := uint64(0), false; !eof; {
			res := r.ok(proc, r.root, cookie, uint64(0), counts)
			for _, e := range res.entries {
				if e.cookie <= cookie || e.cookie > math.MaxInt32 || res.size > 600 {
					t.Fatalf("got cookie %d after %d, in %d bytes", e.cookie, cookie, res.size)
				}
				if got, cookie = append(got, e.name), e.cookie; proc == procReaddirplus {
					equal(t, "handle", string(e.handle), string(r.lookup(r.root, e.name)))
				}
			}
			eof = res.numbers[1] == 1
		}
		slices.Sort(got)
		equal(t, "names", fmt.Sprint(got), fmt.Sprint(want))
	}
	r.want(errToosmall, r.message(procReaddir, r.root, uint64(0), uint64(0), 110))
	r.want(errBadCookie, r.message(procReaddir, r.root, uint64(1<<31), uint64(0), 600))
	r.ok(procSetattr, r.root, withMode(0o744), 0)
	r.uid = 1
	for _, e := range r.ok(procReaddirplus, r.root, uint64(0), uint64(0), 600, 600).entries {
		equal(t, "handle without search permission", len(e.handle), 0)
	}
}

// A listing resumes exactly after each entry, also if the earlier ones are removed.
func TestCollidingCookies(t *testing.T) {
	const base = unscaled + 1000*scale
	all := []uint64{3, 4, unscaled - 1, unscaled, unscaled + 1, base - scale - 1, base - 1, base, base + 1, base + 2, base + scale, math.MaxInt64 - 1, math.MaxInt64}
	for _, remove := range []bool{false, true} {
		dir, cookie := all, uint64(0)
		for _, want := range append(slices.Clone(all), 0) { // 0: the end
			var got entry
			s := sequencer{after: cookie, emit: func(e *entry) bool { got = *e; return false }}
			for _, c := range dir {
				if c > widen(cookie) && !s.add(entry{fileid: cluster.Ino(c), cookie: narrow(c)}) {
					break
				}
			}
			s.flush()
			if uint64(got.fileid) != want || got.cookie > maxCookie {
				t.Fatalf("after %d: got entry %d with cookie %d, want %d", cookie, got.fileid, got.cookie, want)
			}
			if cookie = got.cookie; remove && want != 0 {
				dir = dir[1:]
			}
		}
	}
}
