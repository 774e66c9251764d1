package state

import (
	"testing"
)

// TestTransportOnlyGrows notes the transports of a client's requests. Only a greater one must change the client's record.
func TestTransportOnlyGrows(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	storeClientRecord(m, c)
	for _, k := range []struct {
		noted, want Transport
		changed     bool
	}{
		{TransportPlain, TransportPlain, true},
		{TransportPlain, TransportPlain, false},
		{TransportTLS, TransportTLS, true},
		{TransportPlain, TransportTLS, false},
	} {
		changed := m.NoteTransport(c, k.noted)
		stored := storeClientRecord(m, c)
		if got := failOver(t, m).Client(c.ID).Transport(); got != k.want || changed != k.changed || stored != k.changed {
			t.Errorf("%+v: got %v, changed %v, stored %v", k, got, changed, stored)
		}
	}
}
