package main

import (
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestCPUMeter follows a test that runs alone and then beside another. Each must get its share of
// the CPU time, and none of the time in which it was paused.
func TestCPUMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := filepath.Abs("pkg")
		if err != nil {
			t.Fatal(err)
		}
		m := newCPUMeter()
		follow := func(action, test string) { m.follow(event{Action: action, Package: module + "/pkg", Test: test}) }
		afterSecond := func(cpu time.Duration) {
			time.Sleep(time.Second)
			m.sample([]testProgram{{pid: 7, dir: dir, cpu: cpu}})
		}
		follow("start", "")
		follow("run", "TestPaused")
		follow("pause", "TestPaused")
		follow("run", "TestLong")
		follow("run", "TestLong/part")
		afterSecond(300 * time.Millisecond)
		follow("cont", "TestPaused")
		afterSecond(700 * time.Millisecond)
		follow("pass", "TestPaused")
		afterSecond(600 * time.Millisecond) // a child has left
		want := []timing{{"pkg TestLong", 3 * time.Second, 500 * time.Millisecond, true}, {"pkg TestPaused", time.Second, 200 * time.Millisecond, true}}
		if got := m.slowest(); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
