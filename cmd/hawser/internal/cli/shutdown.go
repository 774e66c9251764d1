package cli

import (
	"fmt"
	"time"
)

// Limits of a graceful shutdown. Exiting without one is as safe as a crash.
const (
	sickShutdownLimit = 5 * time.Second
	shutdownLimit     = 45 * time.Second // below TimeoutStopSec in hawser.service
)

// shutDown runs stop, which may block forever on a disk that is full or hangs. If stop
// takes too long, shutDown leaves it running and returns false; the process must then
// exit. sickness returns why the node is sick, or "".
func shutDown(stop func() error, sickness func() string) (finished bool, err error) {
	done := make(chan error, 1)
	go func() { done <- stop() }()
	for waited := sickShutdownLimit; waited <= shutdownLimit; waited += sickShutdownLimit {
		select {
		case err := <-done:
			return true, err
		case <-time.After(sickShutdownLimit):
		}
		if cause := sickness(); cause != "" {
			return false, fmt.Errorf("abandoned graceful shutdown after %v because this node is sick: %s", waited, cause)
		}
	}
	return false, fmt.Errorf("abandoned graceful shutdown after %v: check the disks under node.data and node.disks", shutdownLimit)
}
