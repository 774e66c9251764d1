package client

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
)

// The privileged source ports that Linux's client uses, and how many a connection tries.
const (
	firstReserved, endReserved = 665, 1024
	reservedTries              = 64
)

var nextReserved atomic.Uint32

// dialReserved connects from a privileged port, which exports require by default. It
// returns false if the process may not bind one, or finds none free.
func dialReserved(ctx context.Context, addr string) (_ net.Conn, ok bool, _ error) {
	for range reservedTries {
		n := (uint32(os.Getpid())*reservedTries + nextReserved.Add(1)) % (endReserved - firstReserved)
		nc, err := dialFrom(ctx, addr, &net.TCPAddr{Port: firstReserved + int(n)})
		if errors.Is(err, os.ErrPermission) {
			break
		}
		if !taken(err) {
			return nc, true, err
		}
	}
	return nil, false, nil
}

// dialTCP connects from a privileged port if possible, and otherwise from any port.
func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	if nc, ok, err := dialReserved(ctx, addr); ok {
		return nc, err
	}
	return dialFrom(ctx, addr, nil)
}
