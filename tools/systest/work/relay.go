package main

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"

	"github.com/hawserfs/hawser/internal/tcpopt"
)

// A message stands for a small call or its reply. It starts with a sequence number.
type message [256]byte

// relay serves one connection at addr. It sends each message to all of the comma-separated
// addresses in next, and echoes it once any of them has. Relays thus make the same hops as a
// commit, without doing any work.
func relay(addr, next string) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	defer listener.Close()
	caller, err := listener.Accept()
	if err != nil {
		return err
	}
	defer caller.Close()
	tcpopt.LowLatency(caller.(*net.TCPConn))
	var callees []io.Writer
	replies := make(chan message, 1024)
	for addr := range strings.FieldsFuncSeq(next, func(r rune) bool { return r == ',' }) {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer c.Close()
		tcpopt.LowLatency(c.(*net.TCPConn))
		callees = append(callees, c)
		go func() {
			for m, err := readMessage(c); err == nil; m, err = readMessage(c) {
				replies <- m
			}
		}()
	}
	for {
		m, err := readMessage(caller)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if _, err := io.MultiWriter(callees...).Write(m[:]); err != nil {
			return err
		}
		for answered := len(callees) == 0; !answered; {
			answered = <-replies == m // the slower callees still answer earlier messages
		}
		if _, err := caller.Write(m[:]); err != nil {
			return err
		}
	}
}

func readMessage(r io.Reader) (m message, err error) {
	_, err = io.ReadFull(r, m[:])
	return m, err
}

// exchange sends message i to a relay and waits for its echo.
func exchange(c net.Conn, i int) error {
	var m message
	binary.BigEndian.PutUint64(m[:], uint64(i))
	if _, err := c.Write(m[:]); err != nil {
		return err
	}
	_, err := readMessage(c)
	return err
}
