package registry

import "github.com/hawserfs/hawser/cluster/fsm"

// The kinds of the registry's commands, in numeric order. They are stored in logs, so a number
// never changes and is never reused. The numbers below fsm.FirstCoreKind belong to the engine.
const (
	KindInitCluster    fsm.Kind = 16
	KindPutNode        fsm.Kind = 17
	KindRemoveNode     fsm.Kind = 18
	KindSetNodeState   fsm.Kind = 19
	KindPutStore       fsm.Kind = 20
	KindSetStoreState  fsm.Kind = 21
	KindCreateVolume   fsm.Kind = 22
	_                  fsm.Kind = 23 // reserved: found in old logs
	_                  fsm.Kind = 24 // reserved
	KindPutIdentity    fsm.Kind = 25
	KindRemoveIdentity fsm.Kind = 26
	KindPurgeIdentity  fsm.Kind = 27
	KindAssignIdentity fsm.Kind = 28
	KindServeIdentity  fsm.Kind = 29
	KindTakeLead       fsm.Kind = 30
	KindDrainNode      fsm.Kind = 31
	KindPutClient      fsm.Kind = 32
	KindDeleteClient   fsm.Kind = 33
	KindDrainStore     fsm.Kind = 34
	KindRebalance      fsm.Kind = 35
	KindDeleteVolume   fsm.Kind = 36
	KindUndeleteVolume fsm.Kind = 37
	KindPurgeVolume    fsm.Kind = 38
	KindRaiseLevel     fsm.Kind = 39
	KindSetTrust       fsm.Kind = 40
	KindSetExports     fsm.Kind = 41
	KindPauseDeletions fsm.Kind = 42
	// 43 to 55 are free.
	KindDeferFence    fsm.Kind = 56
	KindCompleteFence fsm.Kind = 57
	// 58 to 63 are free.
	KindPutRemote fsm.Kind = 64
	// 65 to 71 are free.
	KindSkipIDs           fsm.Kind = 72
	KindRemoveIfUnchanged fsm.Kind = 73
	KindSetPoolDNSName    fsm.Kind = 74
	KindSetNodePool       fsm.Kind = 75
	KindMoveVolume        fsm.Kind = 76
	KindAdoptVolume       fsm.Kind = 77
	// 78 to 81 are free.
	KindAddJunction     fsm.Kind = 82
	KindAdvanceJunction fsm.Kind = 83
	// 84 to 87 are free.
	KindSetSecrets fsm.Kind = 88
	// 89 to 95 are free.
	KindAddAPIToken      fsm.Kind = 96
	KindRevokeAPIToken   fsm.Kind = 97
	KindAttach           fsm.Kind = 98
	KindDetach           fsm.Kind = 99
	KindUpdateGrace      fsm.Kind = 100
	KindBeginMaintenance fsm.Kind = 101
	KindEndMaintenance   fsm.Kind = 102
	KindSwapBackupRecord fsm.Kind = 103
	KindStopVolume       fsm.Kind = 104
	KindOfferReplicas    fsm.Kind = 105
	KindContinueVolume   fsm.Kind = 106
	KindAcceptRecovery   fsm.Kind = 107
	// 108 to 255 are free.
)
