package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// floorMessage is the size in bytes of each message and log entry of a bare commit.
const floorMessage = 200

// bareCommits measures the messages and syncs that a commit through a follower cannot avoid, and
// prints the commits per second. This process plays the follower and starts the leader. They
// decode and apply nothing, and there is no third replica.
func bareCommits(dir string, count int) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	leader := exec.Command(os.Args[0], "bare-leader", dir, l.Addr().String(), fmt.Sprint(count))
	leader.Stderr = os.Stderr
	if err := leader.Start(); err != nil {
		return err
	}
	_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute))
	conn, err := l.Accept()
	if err != nil {
		return errors.Join(err, leader.Process.Kill())
	}
	// The follower forwards the command, stores the append, acknowledges it and gets the result.
	elapsed, err := repeatSteps(conn, filepath.Join(dir, "follower"), count, send, receive, store, send, receive)
	if err = errors.Join(err, leader.Wait()); err == nil {
		fmt.Println(float64(count) / elapsed.Seconds())
	}
	return err
}

// bareLeader is the other side of bareCommits. It syncs its log while the follower does.
func bareLeader(dir, addr string, count int) error {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		_, err = repeatSteps(conn, filepath.Join(dir, "leader"), count, receive, send, store, receive, send)
	}
	return err
}

type commitStep int

const (
	send commitStep = iota
	receive
	store
)

// repeatSteps performs the steps count times, and closes conn.
func repeatSteps(conn net.Conn, path string, count int, steps ...commitStep) (time.Duration, error) {
	defer conn.Close()
	log, err := os.Create(path)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	// Like the Raft log, the file is written ahead, so that a sync changes no metadata.
	_, err = log.Write(make([]byte, count*floorMessage))
	if err = errors.Join(err, log.Sync()); err != nil {
		return 0, err
	}
	message, begun := make([]byte, floorMessage), time.Now()
	for i := range count {
		for _, step := range steps {
			switch step {
			case send:
				_, err = conn.Write(message)
			case receive:
				_, err = io.ReadFull(conn, message)
			case store:
				_, err = log.WriteAt(message, int64(i*floorMessage))
				err = errors.Join(err, unix.Fdatasync(int(log.Fd())))
			}
			if err != nil {
				return 0, err
			}
		}
	}
	return time.Since(begun), nil
}
