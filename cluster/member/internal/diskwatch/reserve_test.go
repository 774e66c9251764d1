package diskwatch

import (
	"os"
	"syscall"
	"testing"
)

func TestReserve(t *testing.T) {
	const kib, size, full = 1 << 10, 8192 << 10, 512 << 10
	var others uint64 // bytes in other files
	r := Reserve{Dir: t.TempDir(), Bytes: full}
	held := func() uint64 {
		info, err := os.Stat(r.path())
		if err != nil {
			return 0
		}
		if allocated := info.Sys().(*syscall.Stat_t).Blocks * 512; allocated < info.Size() {
			t.Fatalf("the reserve has %d bytes, but holds only %d", info.Size(), allocated)
		}
		return uint64(info.Size())
	}
	r.Usage = func(string) (uint64, uint64, error) { return size, size - others - held(), nil }
	fill := func() { others = size - held() }
	adjust := func(when string, spend bool, want uint64, short, isFull bool) {
		t.Helper()
		s, err := r.Adjust(spend)
		if err != nil || held() != want || s.Short() != short || s.Full() != isFull {
			t.Fatalf("%s: %+v, %v, reserve %d; want reserve %d, short %v, full %v", when, s, err, held(), want, short, isFull)
		}
	}
	adjust("on an empty disk", false, full, false, false)
	others = size - 2048*kib
	adjust("when short", false, full, true, false)
	fill()
	adjust("when full and not needed", false, full, true, true)
	for _, want := range []uint64{384 * kib, 256 * kib, 128 * kib, 128 * kib} {
		adjust("when full and needed", true, want, true, true)
		adjust("while the released space is unused", true, want, true, true)
		fill()
	}
	for _, want := range []uint64{64 * kib, 0, 0} {
		if err := r.Release(64 * kib); err != nil || held() != want {
			t.Fatalf("at a start: %v, reserve %d, want %d", err, held(), want)
		}
		fill()
	}
	others = size - full
	adjust("after a small deletion", true, full/2, true, true)
	others = 0
	adjust("after a large deletion", true, full, false, false)
}
