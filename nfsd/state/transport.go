package state

// A Transport says whether a client uses TLS. A client's value only grows.
type Transport uint32

// The values of Transport.
const (
	TransportUnknown Transport = iota // only releases before 0.4 have served it
	TransportPlain
	TransportTLS
)

// Transport returns the greatest Transport of c's requests.
func (c *Client) Transport() Transport { return Transport(c.transport.Load()) }

// NoteTransport raises c's Transport to t, and reports whether that has changed its record.
func (m *Manager) NoteTransport(c *Client, t Transport) (changed bool) {
	if t <= c.Transport() {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c.transport.Store(uint32(max(t, c.Transport())))
	c.changes++
	return true
}
