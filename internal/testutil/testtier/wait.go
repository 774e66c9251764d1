package testtier

import (
	"errors"
	"testing"
	"time"
)

// Poll calls try until it succeeds or limit has passed, and returns its last result.
// It pauses for a tenth of the time that it has waited, so that it notices a quick
// event at once and a long wait costs little.
func Poll(limit time.Duration, try func() error) error {
	for began := time.Now(); ; {
		err := try()
		waited := time.Since(began)
		if err == nil || waited > limit {
			return err
		}
		time.Sleep(min(max(waited/10, time.Millisecond), 100*time.Millisecond))
	}
}

// Within waits until cond holds, and reports whether it did so before limit had passed.
func Within(limit time.Duration, cond func() bool) bool {
	return Poll(limit, check(cond)) == nil
}

// Retry calls try until it succeeds. It fails the test with the last error after Guard.
func Retry(t testing.TB, what string, try func() error) {
	t.Helper()
	if err := Poll(Guard, try); err != nil {
		t.Fatalf("%s: gave up after %v: %v", what, Guard, err)
	}
}

// Eventually waits until cond holds. It fails the test after Guard.
func Eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	Retry(t, what, check(cond))
}

// check turns a condition into an attempt for Poll.
func check(cond func() bool) func() error {
	return func() error {
		if !cond() {
			return errors.New("the condition never held")
		}
		return nil
	}
}
