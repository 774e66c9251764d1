package fsm

// A Revision identifies a state of some of a machine's records. The zero value is an unknown state.
type Revision struct {
	cache   *recordCache
	version uint64 // of cache
}

// Same reports whether two revisions are known to stand for the same records.
func (r Revision) Same(other Revision) bool { return r.cache != nil && r.version%2 == 0 && r == other }

// RevisionOf returns the revision of the records whose keys begin with one of the bytes of prefixes.
// Call it before reading them. It is known only for a Machine's Reader, and not while they are changing.
func RevisionOf(r Reader, prefixes string) Revision {
	c := cacheOf(r)
	if c == nil {
		return Revision{}
	}
	revision := Revision{cache: c}
	for i := range len(prefixes) {
		version := c.changed[prefixes[i]].Load()
		if version%2 == 1 {
			return Revision{}
		}
		revision.version = max(revision.version, version)
	}
	return revision
}

// cacheOf returns the cache of a Machine's Reader, or nil.
func cacheOf(r Reader) *recordCache {
	live, ok := r.(*reader)
	if !ok {
		return nil
	}
	s := live.current.Load()
	if s == nil {
		return nil
	}
	return s.cache
}

// A derivedValue is a result of DeriveFrom, and the revision at which it holds.
type derivedValue[T any] struct {
	revision Revision
	value    T
}

// DeriveFrom returns the result of compute, which must depend only on the records in r whose keys
// begin with key. A Machine's Reader keeps that result until one of those records changes, so the
// caller must not modify it. A key always goes with the same compute.
func DeriveFrom[T any](r Reader, key byte, compute func() T) T {
	prefix := string([]byte{key})
	revision := RevisionOf(r, prefix)
	if revision.cache == nil {
		return compute()
	}
	slot := &revision.cache.derived[key]
	if d, ok := slot.Load().(*derivedValue[T]); ok && d.revision.Same(revision) {
		return d.value
	}
	value := compute()
	if revision.Same(RevisionOf(r, prefix)) {
		slot.Store(&derivedValue[T]{revision, value})
	}
	return value
}
