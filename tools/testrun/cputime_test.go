package main

import (
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestCPUMeter follows a test that runs alone and then beside another. Each must get the CPU time of
// its own children and its share of the rest, and none of the time in which it was paused.
func TestCPUMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := filepath.Abs("pkg")
		if err != nil {
			t.Fatal(err)
		}
		m := newCPUMeter()
		follow := func(action, test string) { m.follow(event{Action: action, Package: module + "/pkg", Test: test}) }
		afterSecond := func(cpu time.Duration, children ...process) {
			time.Sleep(time.Second)
			m.sample([]testProgram{{process{pid: 7, cpu: cpu}, dir, children}})
		}
		follow("start", "")
		follow("run", "TestPaused")
		follow("pause", "TestPaused")
		follow("run", "TestLong")
		follow("run", "TestLong/part")
		afterSecond(300 * time.Millisecond)
		follow("cont", "TestPaused")
		afterSecond(800*time.Millisecond, process{8, "server --config /tmp/TestPaused123/001/hawser.yaml", 100 * time.Millisecond})
		follow("pass", "TestPaused")
		afterSecond(600 * time.Millisecond) // a child has left
		want := []timing{{"pkg TestLong", 3 * time.Second, 500 * time.Millisecond, true}, {"pkg TestPaused", time.Second, 300 * time.Millisecond, true}}
		if got := m.slowest(); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
