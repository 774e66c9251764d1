package fsm

import (
	"bytes"
	"context"
	"fmt"
)

// Compact frees the disk space of deleted and replaced records now, which Pebble would do
// only as new data arrives. It compacts the key range of one table at a time, so that it
// needs little free space itself.
func (m *Machine) Compact(ctx context.Context) error {
	s := m.acquire()
	if s == nil {
		return errClosed
	}
	defer s.release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	if err := s.flush(); err != nil {
		return err
	}
	tables, err := s.db.lowestTables() // the lowest level has nearly all data
	if err != nil {
		return fmt.Errorf("fsm: list the tables of %s: %w", s.path, err)
	}
	for _, table := range tables {
		end := append(bytes.Clone(table.last), 0)
		if err := s.db.Compact(ctx, table.first, end, false); err != nil {
			return fmt.Errorf("fsm: compact %s: %w", s.path, err)
		}
	}
	return nil
}
