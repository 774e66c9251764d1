package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// A locker is one of several programs that count under locks in a directory. It also holds two locks from
// start to end, and keeps trying to take those of its rivals.
//
// The test writes an order to /tmp/NAME.order, as a verb and a number. The locker creates /tmp/NAME.NUMBER
// once it has completed a round under that order. The verbs are:
//
//	work   a round about every four seconds
//	rest   no use of the mount
//	end    check the held files, and print the number of rounds
type locker struct {
	dir, name string
	rivals    []string

	used    *os.File   // held, and written in each round
	idle    *os.File   // held, and not touched until the end
	counter *os.File   // stays open, unlike the other counter
	wanted  []*os.File // held by the rivals
	rounds  int
}

const (
	workPause = 4 * time.Second
	orderPoll = 250 * time.Millisecond
)

func runLocker(dir, name string, rivals []string) error {
	l := &locker{dir: dir, name: name, rivals: rivals}
	if err := l.start(); err != nil {
		return err
	}
	var answered string
	var due time.Time
	for {
		order, err := os.ReadFile("/tmp/" + name + ".order")
		if err != nil {
			return err
		}
		verb, number, _ := strings.Cut(strings.TrimSpace(string(order)), " ")
		if verb == "end" {
			return l.end()
		}
		if verb == "work" && (number != answered || time.Now().After(due)) {
			if err := l.round(); err != nil {
				return fmt.Errorf("%s, round %d, at %s: %w", name, l.rounds+1, time.Now().UTC().Format(time.TimeOnly), err)
			}
			due = time.Now().Add(workPause/2 + rand.N(workPause))
		}
		if number != answered && number != "" { // the file is empty while the test writes it
			if err := os.WriteFile("/tmp/"+name+"."+number, nil, 0o644); err != nil {
				return err
			}
			answered = number
		}
		time.Sleep(orderPoll)
	}
}

func (l *locker) open(name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(l.dir, name), os.O_RDWR, 0)
}

// start takes the two long-lived locks, one with fcntl(2) and one with flock(2).
func (l *locker) start() (err error) {
	if l.counter, err = l.open("kept"); err != nil {
		return err
	}
	if l.used, err = l.open("held/" + l.name + ".used"); err != nil {
		return err
	}
	if l.idle, err = l.open("held/" + l.name + ".idle"); err != nil {
		return err
	}
	return errors.Join(lock(l.used, false), syscall.Flock(int(l.idle.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
}

// round does its steps concurrently, so that a fault meets several requests.
func (l *locker) round() error {
	steps := []func() error{l.countInKept, l.countInReopened, l.tryRivals, func() error { return l.writeHeld(l.used) }}
	if err := parallel(len(steps), func(i int) error { return steps[i]() }); err != nil {
		return err
	}
	l.rounds++
	return nil
}

func (l *locker) countInKept() error {
	fd := int(l.counter.Fd())
	if err := uninterrupted(func() error { return syscall.Flock(fd, syscall.LOCK_EX) }); err != nil {
		return fmt.Errorf("lock %s: %w", l.counter.Name(), err)
	}
	if err := l.increment(l.counter); err != nil {
		return err
	}
	if err := syscall.Flock(fd, syscall.LOCK_UN); err != nil {
		return fmt.Errorf("unlock %s: %w", l.counter.Name(), err)
	}
	return nil
}

func (l *locker) countInReopened() error {
	f, err := l.open("reopened")
	if err != nil {
		return err
	}
	defer f.Close()
	if err := lock(f, true); err != nil {
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	if err := l.increment(f); err != nil {
		return err
	}
	return f.Close()
}

// increment rewrites a file with the counts of all lockers. If two of them do that at once, one finds its count lost.
func (l *locker) increment(f *os.File) error {
	text, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<16))
	if err != nil {
		return err
	}
	counts := map[string]int{}
	if err := json.Unmarshal(text, &counts); err != nil {
		return fmt.Errorf("%s has %q: %w", f.Name(), text, err)
	}
	if counts[l.name] != l.rounds {
		return fmt.Errorf("a count is lost: %s has %s after %d rounds", f.Name(), text, l.rounds)
	}
	counts[l.name]++
	if text, err = json.Marshal(counts); err != nil {
		return err
	}
	if _, err := f.WriteAt(text, 0); err != nil {
		return err
	}
	return f.Sync()
}

func (l *locker) tryRivals() error {
	if l.wanted == nil {
		if err := l.openWanted(); err != nil {
			return err
		}
	}
	for _, f := range l.wanted {
		err := lock(f, false)
		if err == nil {
			return fmt.Errorf("the lock of %s has a second holder", f.Name())
		}
		if !errors.Is(err, errHeld) {
			return fmt.Errorf("try to lock %s: %w", f.Name(), err)
		}
	}
	return nil
}

func (l *locker) openWanted() error {
	for _, rival := range l.rivals {
		for _, suffix := range []string{".used", ".idle"} {
			f, err := l.open("held/" + rival + suffix)
			if err != nil {
				return err
			}
			l.wanted = append(l.wanted, f)
		}
	}
	return nil
}

// writeHeld fails if the kernel knows that the file's lock is lost.
func (l *locker) writeHeld(f *os.File) error {
	if _, err := f.WriteAt(fmt.Appendln(nil, l.rounds), 0); err != nil {
		return err
	}
	return f.Sync()
}

func (l *locker) end() error {
	faults := []error{l.writeHeld(l.used), l.writeHeld(l.idle)}
	for _, f := range append(l.wanted, l.used, l.idle, l.counter) {
		faults = append(faults, f.Close())
	}
	fmt.Println(l.rounds)
	return errors.Join(faults...)
}
