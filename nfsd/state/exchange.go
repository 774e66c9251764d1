package state

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// ExchangeArgs holds the arguments of EXCHANGE_ID.
type ExchangeArgs struct {
	Owner     []byte
	Verifier  uint64
	Principal Principal
	Minor     uint32
	Update    bool   // EXCHGID4_FLAG_UPD_CONFIRMED_REC_A
	Peer      string // the client's address, for the log
	Stays     bool   // EXCHGID4_FLAG_SUPP_MOVED_MIGR is not set

	TestsDelegations bool // see Client.MayHaveDelegations

	Machine MachineCred // the caller
	Protect bool        // a new client gets SP4_MACH_CRED, unless Machine is zero
}

// ExchangeResult holds the client id and the sequence id for the next CREATE_SESSION.
type ExchangeResult struct {
	ClientID  uint64
	Sequence  uint32
	Confirmed bool
	Protected bool // by SP4_MACH_CRED
}

// ExchangeID creates or finds a client record, following the cases of RFC 8881 §18.35.4.
func (m *Manager) ExchangeID(now cluster.Time, a ExchangeArgs) (ExchangeResult, []Gone, proto.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var gone []Gone
	name := clientName{owner: string(a.Owner)}
	conf := m.confirmed[name]
	if a.Update {
		switch {
		case conf == nil:
			return ExchangeResult{}, nil, proto.ErrNoent
		case conf.Verifier != a.Verifier:
			return ExchangeResult{}, nil, proto.ErrNotSame
		case conf.Principal != a.Principal, !conf.ManagedBy(a.Machine):
			return ExchangeResult{}, nil, proto.ErrPerm
		}
		return conf.exchanged(), nil, proto.OK
	}
	switch {
	case conf == nil:
	case conf.Principal != a.Principal, !conf.ManagedBy(a.Machine): // two clients with one name, or another principal
		if (conf.loaded || conf.protected() || conf.busy()) && !m.lapsed(conf, now) {
			return ExchangeResult{}, nil, proto.ErrClidInuse
		}
		gone = append(gone, m.remove(conf))
	case conf.Verifier == a.Verifier && !conf.obsolete: // a repeated request
		conf.Renew(now)
		return conf.exchanged(), nil, proto.OK
	}
	// A new client, or a new incarnation: an older one keeps its state until
	// CREATE_SESSION confirms the new one.
	if old := m.unconfirmed[name]; old != nil {
		m.remove(old)
	}
	more, ok := m.ensureCapacity(now)
	gone = append(gone, more...)
	if !ok {
		return ExchangeResult{}, gone, proto.ErrDelay
	}
	c := m.newClient(name.owner, a.Verifier, a.Principal, a.Peer, nil, a.TestsDelegations)
	c.Minor, c.stays = a.Minor, a.Stays && !c.isLinux()
	if a.Protect {
		c.machine = a.Machine
	}
	c.Renew(now)
	return c.exchanged(), gone, proto.OK
}

// ensureCapacity reports whether another client fits, and expires lapsed clients if the table is
// full. m.mu is held.
func (m *Manager) ensureCapacity(now cluster.Time) ([]Gone, bool) {
	if len(m.clients) < m.cfg.MaxClients {
		return nil, true
	}
	gone := m.expireLapsed(now)
	return gone, len(gone) > 0
}

func (c *Client) exchanged() ExchangeResult {
	return ExchangeResult{ClientID: c.ID, Sequence: c.seq + 1, Confirmed: c.confirmedRec, Protected: c.protected()}
}
