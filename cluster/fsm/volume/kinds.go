package volume

import "github.com/hawserfs/hawser/cluster/fsm"

// The kinds of a volume's commands, in numeric order. They are stored in logs, so a number never
// changes and is never reused. The numbers below fsm.FirstCoreKind belong to the engine.
//
// The highest bit is byteNames, so a kind takes its number both with and without that bit. The
// kinds that are listed with the bit accept names that are not UTF-8, and so do those for junctions,
// removals and automatic deletions.
//
// Once the free numbers are used, a new command takes the kind 125, and its body begins with a second number
// as a uvarint. A command must replay for ever, so add one only if ordinary commands under IfUnchanged or
// AtPath cannot do the job.
const (
	KindFormat            fsm.Kind = 16
	KindCreate            fsm.Kind = 17
	KindLink              fsm.Kind = 18
	KindRemove            fsm.Kind = 19
	KindRename            fsm.Kind = 20
	KindSetAttr           fsm.Kind = 21
	KindSetClass          fsm.Kind = 22
	KindCommitExtents     fsm.Kind = 23
	KindPunch             fsm.Kind = 24
	KindClone             fsm.Kind = 25
	KindLock              fsm.Kind = 26
	KindUnlock            fsm.Kind = 27
	KindReleaseClient     fsm.Kind = 28
	_                     fsm.Kind = 29 // reserved
	KindReleaseUnlinked   fsm.Kind = 30
	KindReap              fsm.Kind = 31
	KindPutReplicaSet     fsm.Kind = 32
	KindCollected         fsm.Kind = 33
	KindTouch             fsm.Kind = 34
	KindSetXattr          fsm.Kind = 35
	KindRemoveXattr       fsm.Kind = 36
	KindPutState          fsm.Kind = 37
	KindPutStates         fsm.Kind = 38
	KindDropStates        fsm.Kind = 39
	KindRelocate          fsm.Kind = 40
	KindRecode            fsm.Kind = 41
	KindPutConversion     fsm.Kind = 42
	KindRecallDelegations fsm.Kind = 43
	KindBeginSeal         fsm.Kind = 44
	KindAdvanceSeal       fsm.Kind = 45
	KindConfirmSeal       fsm.Kind = 46
	KindBeginUnseal       fsm.Kind = 47
	KindFinishUnseal      fsm.Kind = 48
	KindDeleteEntries     fsm.Kind = 49
	KindChangeGuard       fsm.Kind = 50
	KindRestoreEntries    fsm.Kind = 51
	KindCountSets         fsm.Kind = 52
	KindTransferBlobs     fsm.Kind = 53
	KindDropSets          fsm.Kind = 54
	// 55 is free.
	KindSkipIDs       fsm.Kind = 56
	KindPinJunction   fsm.Kind = 57
	KindUnpinJunction fsm.Kind = 58
	// 59 to 63 are free.
	KindSetQuota         fsm.Kind = 64
	KindRemoveQuota      fsm.Kind = 65
	KindCountQuotas      fsm.Kind = 66
	KindSizeRemoval      fsm.Kind = 67
	KindKeepRestoreTimes fsm.Kind = 68
	KindRestartAges      fsm.Kind = 69
	KindCountMetadata    fsm.Kind = 70
	// 71 is free.
	KindCreateSnapshot         fsm.Kind = 72
	KindDeleteSnapshot         fsm.Kind = 73
	KindSweepSnapshot          fsm.Kind = 74
	KindSetSnapshotSchedule    fsm.Kind = 75
	KindRunSnapshotSchedule    fsm.Kind = 76
	KindBeginRestore           fsm.Kind = 77 | byteNames
	KindAdvanceRestore         fsm.Kind = 78 | byteNames
	KindCancelRestore          fsm.Kind = 79
	KindGrantLayout            fsm.Kind = 80
	KindFenceLayouts           fsm.Kind = 81
	KindStepRestore            fsm.Kind = 82 | byteNames
	KindSwapSnapshotSchedule   fsm.Kind = 83
	KindChangeSnapshotSchedule fsm.Kind = 84
	KindReopenSeal             fsm.Kind = 85
	KindBeginTraces            fsm.Kind = 86
	KindSwapQuota              fsm.Kind = 87
	KindOffload                fsm.Kind = 88
	KindObjectsDeleted         fsm.Kind = 89
	KindDequeueCold            fsm.Kind = 90
	KindFenceKey               fsm.Kind = 91
	KindMoveTree               fsm.Kind = 92
	KindAtPath                 fsm.Kind = 93 | byteNames
	// 94 and 95 are free.
	KindImportObjects fsm.Kind = 96
	KindPruneImport   fsm.Kind = 97
	KindRecordSums    fsm.Kind = 98
	KindExtract       fsm.Kind = 99 | byteNames
	KindRemoveTree    fsm.Kind = 100
	KindUndoRemoval   fsm.Kind = 101
	KindFreeRemoval   fsm.Kind = 102
	KindPurgeFiles    fsm.Kind = 103
	KindPutJob        fsm.Kind = 104
	KindDeleteJob     fsm.Kind = 105
	KindBeginMirror   fsm.Kind = 106
	KindStageUpdates  fsm.Kind = 107
	KindStepMirror    fsm.Kind = 108
	KindMigrate       fsm.Kind = 109 | byteNames
	KindForgetNotes   fsm.Kind = 110
	KindExtractFiles  fsm.Kind = 111 | byteNames

	KindDetachUnit       fsm.Kind = 112
	KindReattachUnit     fsm.Kind = 113
	KindReclaimUnit      fsm.Kind = 114
	KindConvertUnit      fsm.Kind = 115
	KindStepAudit        fsm.Kind = 116
	KindReviewBlobs      fsm.Kind = 117
	KindClaimStates      fsm.Kind = 118
	KindSwapDefaultQuota fsm.Kind = 119
	KindIfUnchanged      fsm.Kind = 120 | byteNames
	KindPinSnapshots     fsm.Kind = 121
	KindIndexParents     fsm.Kind = 122
	KindListMigrants     fsm.Kind = 123
	KindTransferClients  fsm.Kind = 124
	_                    fsm.Kind = 125 // reserved as the prefix of a longer number

	KindJudgeBlobs     fsm.Kind = 126
	KindPutReplicaSets fsm.Kind = 127
)
