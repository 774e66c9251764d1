package parse

import (
	"net"
	"net/url"
	"strings"
)

// IsLoopback reports whether HOST or HOST:PORT is localhost or a loopback IP address.
// It resolves no name.
func IsLoopback(addr string) bool {
	host := (&url.URL{Host: addr}).Hostname()
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}
