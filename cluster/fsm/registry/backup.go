package registry

import (
	"bytes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const backupPrefix = 'b'

// The limits of BackupRecords.
const (
	MaxBackupRecords     = 16
	MaxBackupRecordBytes = 256 << 10
	maxBackupRecordName  = 2048
)

// A BackupRecord holds the state of a backup or restore of the whole cluster. The registry does not interpret it.
type BackupRecord struct {
	Name    string
	Version uint64 // the log index of its last change; 0 if there is no record
	Data    []byte
}

// SwapBackupRecord replaces the record that has the given Version, or deletes it if Data is empty.
// It fails with ECONFLICT if the record has changed, unless it already has Data, and with ENOSPC
// if there are too many.
type SwapBackupRecord struct{ BackupRecord }

// Kind implements fsm.Body.
func (*SwapBackupRecord) Kind() fsm.Kind { return KindSwapBackupRecord }

// AppendTo implements fsm.Body.
func (c *SwapBackupRecord) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(dst, c.Name)
	dst = codec.AppendUvarint(dst, c.Version)
	return codec.AppendBytes(dst, c.Data)
}

func (c *SwapBackupRecord) decode(d *codec.Dec) {
	c.Name = d.String(maxBackupRecordName)
	c.Version = d.Uvarint()
	c.Data = bytes.Clone(d.Bytes(MaxBackupRecordBytes))
}

func (c *SwapBackupRecord) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v := View{tx}
	switch old := v.BackupRecord(c.Name); {
	case bytes.Equal(old.Data, c.Data):
	case old.Version != c.Version:
		return cluster.ECONFLICT, nil
	case len(c.Data) == 0:
		tx.Delete(backupKey(c.Name))
	case old.Version == 0 && len(v.BackupRecords()) >= MaxBackupRecords:
		return cluster.ENOSPC, nil
	default:
		stored := SwapBackupRecord{BackupRecord{Name: c.Name, Version: tx.Index(), Data: c.Data}}
		tx.Set(backupKey(c.Name), stored.AppendTo([]byte{recordFormat}))
	}
	return cluster.OK, nil
}

func backupKey(name string) []byte { return append([]byte{backupPrefix}, name...) }

func decodeBackupRecord(value []byte) (BackupRecord, bool) {
	d := codec.NewDec(value)
	format := d.Uint8()
	var stored SwapBackupRecord
	stored.decode(&d)
	return stored.BackupRecord, format == recordFormat && d.Done() == nil
}

// BackupRecord returns the record of a name. If there is none, the result has only that name.
func (v View) BackupRecord(name string) BackupRecord {
	if r, ok := load(v.Reader, backupKey(name), decodeBackupRecord); ok {
		return r
	}
	return BackupRecord{Name: name}
}

// BackupRecords returns all records by name. The caller must not modify their Data.
func (v View) BackupRecords() []BackupRecord { return v.cachedList(backupPrefix, decodeBackupRecord) }
