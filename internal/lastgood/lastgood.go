// Package lastgood keeps the last answers of DNS and of the user database, for use while those fail.
//
// It is not a cache. A caller always asks the name service first, and Table.Settle then decides
// whether the result is an answer or an outage. A node saves its answers and sends them to
// the other front-ends of its pool, so that they outlast a restart and a failover.
//
// # Invariants
//
// An answer's age counts from the lookup that gave it. Using, saving or sending the answer does not
// renew it, so a removed user or host loses access after Config.Keep at the latest.
package lastgood

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
)

const (
	// DefaultKeep is the default of Config.Keep.
	DefaultKeep = 24 * time.Hour
	// DenialAfter is the age from which an answer yields to a denial. Some outages look
	// exactly like a removal: an SSSD that is offline denies the users that it has not cached.
	DenialAfter = 15 * time.Minute
)

var (
	// ErrDenied is the result of a lookup for a name that the user database does not find.
	ErrDenied = errors.New("not found: it was removed, or its directory service is unavailable")

	// ErrMissing is for a name that does not exist, but that the caller cannot do without. It is an outage only while requests wait.
	ErrMissing = errors.New("unknown or unavailable")

	errSlow = errors.New("no answer in time")
)

// A Service is a name service, as health calls it.
type Service string

// The services.
const (
	DNS   Service = "DNS"
	Users Service = "the user database" // which also has the netgroups
)

// A Table is the part of a Store for one kind of lookup. The JSON form of V is saved and sent to other nodes.
type Table[V any] struct {
	Store   *Store
	Service Service
	Kind    string // such as "host"; it is saved too
}

// An Answer is what is known about a key.
type Answer[V any] struct {
	Value V
	Found bool      // false for a denial, or if nothing is known
	Until time.Time // from then on, Value must grant nothing
	// Partial says that Value was found without a directory service, and so may lack groups or members.
	Partial bool
}

// Valid reports whether the answer may be used now.
func (a Answer[V]) Valid() bool { return time.Now().Before(a.Until) }

// id quotes the key, because JSON would merge keys that are not UTF-8.
func (t Table[V]) id(key string) string { return t.Kind + " " + strconv.Quote(key) }

// Last returns the last answer for a key, which may no longer be valid.
func (t Table[V]) Last(key string) Answer[V] { return t.decode(t.Store.get(t.id(key)), t.Store.keep) }

func (Table[V]) decode(r record, keep time.Duration) Answer[V] {
	a := Answer[V]{Found: r.value != nil, Until: r.at.Add(keep)}
	if a.Found && json.Unmarshal(r.value, &a.Value) != nil {
		return Answer[V]{}
	}
	return a
}

// Remember stores a fact that the caller has derived from its lookups. The Store forgets it a month after the last call.
func (t Table[V]) Remember(key string, value V) {
	if data, err := json.Marshal(value); err == nil {
		t.Store.putOwn(t.id(key), record{value: data, at: time.Now()})
	}
}

// Overdue notes that the lookup of a key takes too long, and returns the last answer.
func (t Table[V]) Overdue(key string) Answer[V] {
	t.Store.noteFailure(t.Service, t.id(key), errSlow)
	return t.Last(key)
}

// Settle takes the result of a lookup, and returns the answer to use. With an error, that answer is
// an earlier or incomplete one, or not valid, and the caller should soon ask again. Settle can block like a lookup.
func (t Table[V]) Settle(key string, value V, err error) (Answer[V], error) {
	id := t.id(key)
	a, err := t.judge(id, value, err)
	if err != nil {
		t.Store.noteFailure(t.Service, id, err)
		return a, fmt.Errorf("failed to look up %s %s: %w", t.Kind, key, err)
	}
	t.Store.clearFailure(t.Service, id)
	return a, nil
}

func (t Table[V]) judge(id string, value V, err error) (Answer[V], error) {
	s := t.Store
	last, next := s.get(id), record{at: time.Now()}
	if err == nil {
		next.value, err = json.Marshal(value)
	}
	denied := errors.Is(err, ErrDenied)
	if err != nil && !denied {
		return t.decode(last, s.keep), err
	}
	fresh := Answer[V]{Value: value, Found: !denied, Until: next.at.Add(s.keep)}
	// Without its directory service, the user database denies names, and omits groups and members.
	expected := last.sameAnswer(next) && (!denied || time.Since(last.at) < s.keep)
	if t.Service == Users && !expected {
		switch outage := s.directoryOutage(); {
		case outage == nil:
		case fresh.Found && last.value == nil: // a local account need not wait
			fresh.Partial = true
			return fresh, outage
		default:
			return t.decode(last, s.keep), outage
		}
	}
	if denied {
		if recent := t.decode(last, min(DenialAfter, s.keep)); recent.Found && recent.Valid() {
			return recent, err
		}
	}
	s.putOwn(id, next)
	return fresh, nil
}

// A record is a stored answer. The zero record means that nothing is known.
type record struct {
	value  json.RawMessage // nil for a denial
	at     time.Time       // of the lookup
	serial uint64          // orders the lookups of this process; 0 for a loaded or received answer
}

func (r record) sameAnswer(other record) bool {
	return !r.at.IsZero() && bytes.Equal(r.value, other.value)
}
