// Package fileaudit describes what clients do to files. The protocol servers produce its events
// under the export option audit=, and the node's access log records them.
package fileaudit

import "github.com/hawserfs/hawser/cluster"

// An Op is what the access log calls an operation of any NFS version. Each table of operations has
// a column of this type. The zero value is invalid, so that no row has a default.
type Op uint8

// The operations.
const (
	Never  Op = iota + 1 // it concerns no file, or only releases state
	Other                // only its refusals are recorded
	Lookup               // likewise
	Access               // the client has learned that the user may read, and can use its cache
	Open                 // for reading
	Read
	List
	Readlink
	Getxattr
	Listxattr
	Write // also the allocation or deallocation of a range
	Copy
	Clone
	Create // of any type of file
	Remove
	Rename
	Link
	Setattr
	Setxattr
	Removexattr
	ReadAccess // always denied: the client has learned that the user has some right to a file, but not that to read
	numOps
)

// An effect decides when an operation is recorded.
type effect uint8

const (
	noEffect effect = iota
	reads           // summarized
	writes          // summarized
	changes         // recorded each time
)

var ops = [numOps]struct {
	name   string
	effect effect
}{
	Never:       {"never", noEffect},
	Other:       {"other", noEffect},
	Lookup:      {"lookup", noEffect},
	Access:      {"access", reads},
	Open:        {"open", reads},
	Read:        {"read", reads},
	List:        {"list", reads},
	Readlink:    {"readlink", reads},
	Getxattr:    {"getxattr", reads},
	Listxattr:   {"listxattr", reads},
	Write:       {"write", writes},
	Copy:        {"copy", writes},
	Clone:       {"clone", writes},
	Create:      {"create", changes},
	Remove:      {"remove", changes},
	Rename:      {"rename", changes},
	Link:        {"link", changes},
	Setattr:     {"setattr", changes},
	Setxattr:    {"setxattr", changes},
	Removexattr: {"removexattr", changes},
	ReadAccess:  {"read-access", noEffect},
}

// String returns the operation's name in the log, or "" for the zero value.
func (op Op) String() string { return ops[op].name }

// Reads reports whether the operation reveals the contents of a file, and changes nothing.
func (op Op) Reads() bool { return ops[op].effect == reads }

// Modifies reports whether the operation changes a file or a directory.
func (op Op) Modifies() bool { return ops[op].effect >= writes }

// A Result is how an operation has ended.
type Result string

// The results. All but Failed appear in the log.
const (
	OK      Result = "ok"
	Denied  Result = "denied"  // for lack of permission, or because the file is read-only
	Unknown Result = "unknown" // the client must retry, but a change may have taken effect
	Failed  Result = "failed"  // for another reason, and without an effect
)

// A File identifies a file. It converts to and from vfs.File.
type File struct {
	Volume   cluster.VolumeID
	Ino      cluster.Ino
	Gen      uint32
	Snapshot cluster.SnapshotID
}

// A Target is a file as a request refers to it: by its handle, by a name in a directory, or both.
type Target struct {
	File File // zero if the request does not show it
	Dir  File // set together with Name
	Name string
}

// An Event is one operation of a client.
type Event struct {
	Op     Op
	Result Result

	Protocol  string // such as "NFSv4.2" or "pNFS"
	Client    string // its address
	UID       uint32 // before squashing
	Principal string // with Kerberos

	Target Target
	From   Target           // the source of Rename, Link, Copy and Clone
	Type   cluster.FileType // of the file of a successful Create, Remove or Rename
	Set    cluster.SetAttr  // of Setattr
	Xattr  string           // the name of an extended attribute

	Replaced cluster.Ino // the file that has lost its name to a Rename, or 0
}

// IsChange reports whether the event has changed something, or may have.
func (e *Event) IsChange() bool { return e.Op.Modifies() && (e.Result == OK || e.Result == Unknown) }

// IsAccess reports whether the event is a read or a refusal.
func (e *Event) IsAccess() bool {
	return e.Result == Denied && e.Op != Never || e.Result == OK && e.Op.Reads()
}

// IsSummarized reports whether one record stands for the event's repetitions too. A removal with the result
// Unknown is not summarized: the next one of that name may take effect, and its retry would then fail without a record.
func (e *Event) IsSummarized() bool { return e.Result == Denied || ops[e.Op].effect != changes }

// A Recorder keeps the access log. It must be safe for concurrent use.
type Recorder interface {
	// Record is called before the reply is sent. It may wait, but only for a bounded time.
	Record(Event)
	// Found reports the name under which a client has found a file, which helps to tell its path later.
	Found(t Target, isDir bool)
}
