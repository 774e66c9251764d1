package tcpopt

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAvoidBBR(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	file, err := c.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	fd := int(file.Fd())
	current := func() string {
		name, err := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		if err != nil {
			t.Fatal(err)
		}
		return name
	}
	for _, name := range []string{"reno", "bbr"} {
		_ = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name) // not every kernel has BBR
		before := current()
		AvoidBBR(c)
		after := current()
		if after == "bbr" || before != "bbr" && after != before {
			t.Errorf("the congestion control was %s, and is %s", before, after)
		}
	}
}
