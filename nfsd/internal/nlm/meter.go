package nlm

import (
	"github.com/hawserfs/hawser/nfsd/internal/shared"
)

// A Meter records lock and share requests. It counts the _MSG form of a procedure with the plain one.
type Meter = shared.Meter[procNumber]

type procNumber uint32

var procNames = [...]string{
	procTest: "TEST", procLock: "LOCK", procCancel: "CANCEL", procUnlock: "UNLOCK", procGranted: "GRANTED",
	procShare: "SHARE", procUnshare: "UNSHARE", procNMLock: "NM_LOCK", procFreeAll: "FREE_ALL",
}

func (p procNumber) String() string { return "NLM_" + procNames[p] }
