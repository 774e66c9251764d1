package volume

import (
	"fmt"
	"slices"
)

// A row holds all properties of one kind of command. No column has a default: rows are written
// without field names, so that one which omits a column does not compile.
type row struct {
	handler handler    // runs it; a command of the newest level has command(applyX).needs(featureX)
	growth  growthFunc // whether it is refused while there is no space for metadata; see growth.go
	scope   scopeFunc  // which reads under a lease must wait for it; see scope.go
	charged chargeFunc // whose quotas can refuse it; see charged.go
}

// commands has the row of each kind. The row of an unknown kind is zero. The columns of
// IfUnchanged read the table, so the variable cannot have an initializer.
var commands [256]row

func init() {
	commands = commandRows()
	if err := checkRows(&commands); err != nil {
		panic(err)
	}
}

// checkRows returns an error if a row has some of its columns, but not all.
func checkRows(rows *[256]row) error {
	for kind, r := range rows {
		set := []bool{r.handler.apply != nil, r.growth != nil, r.scope != nil, r.charged != nil}
		if slices.Contains(set, true) && slices.Contains(set, false) {
			return fmt.Errorf("volume: the row of command kind %d lacks a column", kind)
		}
	}
	return nil
}

func commandRows() [256]row {
	return [256]row{
		KindFormat:      {command(applyFormat), exempt, unscoped, uncharged},
		KindCreate:      {command(applyCreate), createGrowth, createScope, createCharge},
		KindLink:        {command(applyLink), grows, linkScope, linkCharge},
		KindRemove:      {command(applyRemove), exempt, removeScope, uncharged},
		KindRename:      {command(applyRename), exempt, renameScope, renameCharge},
		KindSetAttr:     {command(applySetAttr), setAttrGrowth, setAttrScope, setAttrCharge},
		KindSetClass:    {command(applySetClass), exempt, unscoped, uncharged},
		KindTouch:       {command(applyTouch), noGrowth, listedInodes, uncharged},
		KindSetXattr:    {command(applySetXattr), grows, unscoped, xattrCharge},
		KindRemoveXattr: {command(applyRemoveXattr), noGrowth, unscoped, uncharged},

		KindCommitExtents:   {command(applyCommit), exempt, firstInode, commitCharge},
		KindPunch:           {command(applyPunch), punchGrowth, firstInode, punchCharge},
		KindClone:           {command(applyClone), grows, unscoped, cloneCharge},
		KindReleaseUnlinked: {command(applyReleaseUnlinked), noGrowth, listedInodes, uncharged},
		KindReap:            {command(applyReap), exempt, unscoped, uncharged},
		KindPutReplicaSet:   {command(applyPutReplicaSet), exempt, unscoped, uncharged},
		KindCollected:       {command(applyCollected), noGrowth, noInodes, uncharged},
		KindRelocate:        {command(applyRelocate), exempt, unscoped, uncharged},
		KindRecode:          {command(applyRecode), exempt, unscoped, uncharged},
		KindPutConversion:   {command(applyPutConversion), exempt, unscoped, uncharged},

		KindLock:              {command(applyLock), exempt, lockScope, uncharged},
		KindUnlock:            {command(applyUnlock), exempt, firstInode, uncharged},
		KindReleaseClient:     {command(applyReleaseClient), noGrowth, unscoped, uncharged},
		KindPutState:          {command(applyPutListedState), exempt, putStateScope, uncharged},
		KindPutStates:         {command(applyPutStates), exempt, unscoped, uncharged},
		KindDropStates:        {command(applyDropStates), noGrowth, dropStatesScope, uncharged},
		KindRecallDelegations: {command(applyRecallDelegations), noGrowth, unscoped, uncharged},

		KindCreate | byteNames:      {command(applyCreate), createGrowth, createScope, createCharge},
		KindLink | byteNames:        {command(applyLink), grows, linkScope, linkCharge},
		KindRemove | byteNames:      {command(applyRemove), exempt, removeScope, uncharged},
		KindRename | byteNames:      {command(applyRename), exempt, renameScope, renameCharge},
		KindSetXattr | byteNames:    {command(applySetXattr), grows, unscoped, xattrCharge},
		KindRemoveXattr | byteNames: {command(applyRemoveXattr), noGrowth, unscoped, uncharged},

		KindBeginSeal:    {command(applyBeginSeal), exempt, unscoped, uncharged},
		KindAdvanceSeal:  {command(applyAdvanceSeal), noGrowth, unscoped, uncharged},
		KindConfirmSeal:  {command(applyConfirmSeal), noGrowth, unscoped, uncharged},
		KindBeginUnseal:  {command(applyBeginUnseal), noGrowth, unscoped, uncharged},
		KindReopenSeal:   {command(applyReopenSeal), noGrowth, unscoped, uncharged},
		KindFinishUnseal: {command(applyFinishUnseal), noGrowth, unscoped, uncharged},

		KindSetQuota:    {command(applySetQuota), exempt, unscoped, uncharged},
		KindRemoveQuota: {command(applyRemoveQuota), exempt, unscoped, uncharged},
		KindCountQuotas: {command(applyCountQuotas), exempt, unscoped, uncharged},

		KindSwapDefaultQuota: {command(applySwapDefaultQuota), exempt, unscoped, uncharged},

		KindCreateSnapshot:      {command(applyCreateSnapshot), exempt, unscoped, uncharged},
		KindDeleteSnapshot:      {command(applyDeleteSnapshot), exempt, unscoped, uncharged},
		KindBeginTraces:         {command(applyBeginTraces), exempt, noInodes, uncharged},
		KindSweepSnapshot:       {command(applySweepSnapshot), exempt, noInodes, uncharged},
		KindRunSnapshotSchedule: {command(applyRunSnapshotSchedule), exempt, unscoped, uncharged},
		KindBeginRestore:        {command(applyBeginRestore), grows, unscoped, beginRestoreCharge},
		KindCancelRestore:       {command(applyCancelRestore), noGrowth, unscoped, uncharged},

		KindStepRestore: {command(applyStepRestore), restoreGrowth, unscoped, restoreCharge},

		KindSwapSnapshotSchedule:   {command(applySwapSnapshotSchedule), exempt, unscoped, uncharged},
		KindChangeSnapshotSchedule: {command(applyChangeSnapshotSchedule), exempt, unscoped, uncharged},
		KindSwapQuota:              {command(applySwapQuota), exempt, unscoped, uncharged},

		KindListMigrants:    {command(applyListMigrants), exempt, unscoped, uncharged},
		KindClaimStates:     {command(applyClaimStates), noGrowth, unscoped, uncharged},
		KindTransferClients: {command(applyTransferClients), noGrowth, unscoped, uncharged},

		KindGrantLayout:  {command(applyGrantLayout), exempt, noInodes, uncharged},
		KindFenceLayouts: {command(applyFenceLayouts), exempt, noInodes, uncharged},

		KindPutReplicaSets: {command(applyPutReplicaSets), exempt, unscoped, uncharged},

		KindCountSets:     {command(applyCountSets), exempt, noInodes, uncharged},
		KindTransferBlobs: {command(applyTransferBlobs), exempt, noInodes, uncharged},
		KindDropSets:      {command(applyDropSets), noGrowth, noInodes, uncharged},

		KindSkipIDs: {command(applySkipIDs), exempt, unscoped, uncharged},

		KindJudgeBlobs: {command(applyJudgeBlobs), exempt, noInodes, uncharged},

		KindPutJob:    {command(applyPutJob), exempt, noInodes, uncharged},
		KindDeleteJob: {command(applyDeleteJob), noGrowth, noInodes, uncharged},

		KindOffload:        {command(applyOffload), exempt, noInodes, uncharged},
		KindObjectsDeleted: {command(applyObjectsDeleted), noGrowth, noInodes, uncharged},
		KindDequeueCold:    {command(applyDequeueCold), noGrowth, noInodes, uncharged},

		KindFenceKey: {command(applyFenceKey), exempt, noInodes, uncharged},

		KindImportObjects: {command(applyImportObjects), grows, unscoped, importCharge},
		KindPruneImport:   {command(applyPruneImport), exempt, unscoped, uncharged},
		KindRecordSums:    {command(applyRecordSums), exempt, noInodes, uncharged},

		KindBeginMirror:  {command(applyBeginMirror), exempt, unscoped, uncharged},
		KindStageUpdates: {command(applyStageUpdates), grows, unscoped, rootCharge},
		KindStepMirror:   {command(applyStepMirror), prepaid, unscoped, rootCharge},

		KindExtract:      {command(applyExtract), grows, unscoped, extractCharge},
		KindExtractFiles: {command(applyExtractFiles), grows, unscoped, extractFilesCharge},
		KindStepAudit:    {command(applyStepAudit), exempt, unscoped, uncharged},
		KindReviewBlobs:  {command(applyReviewBlobs), exempt, noInodes, uncharged},

		KindPinJunction:   {command(applyPinJunction), exempt, unscoped, uncharged},
		KindUnpinJunction: {command(applyUnpinJunction), noGrowth, unscoped, uncharged},

		KindIndexParents: {command(applyIndexParents), indexGrowth, unscoped, uncharged},

		KindMigrate:     {command(applyMigrate), grows, unscoped, migrateCharge},
		KindForgetNotes: {command(applyForgetNotes), noGrowth, noInodes, uncharged},

		KindIfUnchanged:  {command(applyIfUnchanged), inIfUnchanged.growth, unscoped, inIfUnchanged.charge},
		KindAtPath:       {command(applyAtPath), inAtPath.growth, unscoped, inAtPath.charge},
		KindPinSnapshots: {command(applyPinSnapshots), exempt, unscoped, uncharged},

		KindRemoveTree:  {command(applyRemoveTree), exempt, unscoped, uncharged},
		KindUndoRemoval: {command(applyUndoRemoval), exempt, unscoped, uncharged},
		KindFreeRemoval: {command(applyFreeRemoval), exempt, unscoped, uncharged},
		KindMoveTree:    {command(applyMoveTree), exempt, unscoped, uncharged},

		KindDeleteEntries:    {command(applyDeleteEntries), deletionGrowth, unscoped, rootCharge},
		KindChangeGuard:      {command(applyChangeGuard), exempt, noInodes, uncharged},
		KindRestoreEntries:   {command(applyRestoreEntries), grows, unscoped, rootCharge},
		KindKeepRestoreTimes: {command(applyKeepRestoreTimes), exempt, noInodes, uncharged},
		KindSizeRemoval:      {command(applySizeRemoval), exempt, unscoped, uncharged},

		KindCountMetadata: {command(applyCountMetadata), exempt, unscoped, uncharged},

		KindRestartAges: {command(applyRestartAges), exempt, unscoped, uncharged},

		KindDetachUnit:   {command(applyDetachUnit), noGrowth, unscoped, uncharged},
		KindReattachUnit: {command(applyReattachUnit), noGrowth, unscoped, uncharged},
		KindReclaimUnit:  {command(applyReclaimUnit), exempt, unscoped, uncharged},
		KindConvertUnit:  {command(applyConvertUnit), exempt, unscoped, uncharged},

		// Only old logs have these; see replay.go.
		KindSetSnapshotSchedule: {command(applySetSnapshotSchedule), exempt, unscoped, uncharged},
		KindAdvanceRestore:      {command(applyAdvanceRestore), restoreGrowth, unscoped, restoreCharge},
		KindPurgeFiles:          {command(applyPurgeFiles), exempt, unscoped, uncharged},
	}
}
