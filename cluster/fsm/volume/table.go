package volume

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// The features that a volume's commands belong to.
var (
	featureByteNames    = fsm.Feature{Name: "names that are not UTF-8", Level: cluster.Level2}
	featureSeals        = fsm.Feature{Name: "sealed datasets", Level: cluster.Level3}
	featureQuotas       = fsm.Feature{Name: "quotas", Level: cluster.Level4}
	featureSnapshots    = fsm.Feature{Name: "snapshots", Level: cluster.Level4}
	featureRestoreSteps = fsm.Feature{Name: "bounded restore steps", Level: cluster.Level5}
	featureSwaps        = fsm.Feature{Name: "conditional changes of settings", Level: cluster.Level5}
	featureLayouts      = fsm.Feature{Name: "write layouts", Level: cluster.Level5}
	featureJobs         = fsm.Feature{Name: "background jobs", Level: cluster.Level5}
	featureColdTier     = fsm.Feature{Name: "cold tiers", Level: cluster.Level5}
	featureImports      = fsm.Feature{Name: "imports", Level: cluster.Level5}
	featureMirrors      = fsm.Feature{Name: "restores from a backup", Level: cluster.Level5}
	featureGrace        = fsm.Feature{Name: "grace periods", Level: cluster.Level6}
	featureExtracts     = fsm.Feature{Name: "restores of single files from a backup", Level: cluster.Level6}
	featureMigrations   = fsm.Feature{Name: "migrations", Level: cluster.Level6}
	featureAudits       = fsm.Feature{Name: "audits of redundancy", Level: cluster.Level6}
	featureSealRefresh  = fsm.Feature{Name: "refreshes of sealed datasets", Level: cluster.Level6}
	featureRollbacks    = fsm.Feature{Name: "rollbacks", Level: cluster.Level6}
	featureParents      = fsm.Feature{Name: "indexes of parents", Level: cluster.Level6}
	featureRemovals     = fsm.Feature{Name: "removals of whole trees", Level: cluster.Level6}
	featurePurges       = fsm.Feature{Name: "purge rules", Level: cluster.Level6}
	featureLifecycle    = fsm.Feature{Name: "lifecycle rules", Level: cluster.Level5}
)

// A row holds all properties of one kind of command. No column has a default: rows are written
// without field names, so that one which omits a column does not compile.
type row struct {
	feature fsm.Feature // what a cluster needs to propose the command
	apply   handler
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
		set := []bool{r.feature.Name != "", r.feature.Level != 0, r.apply != nil, r.growth != nil, r.scope != nil, r.charged != nil}
		if slices.Contains(set, true) && slices.Contains(set, false) {
			return fmt.Errorf("volume: the row of command kind %d lacks a column", kind)
		}
	}
	return nil
}

func commandRows() [256]row {
	return [256]row{
		KindFormat:      {fsm.Base, command(applyFormat), exempt, unscoped, uncharged},
		KindCreate:      {fsm.Base, command(applyCreate), createGrowth, createScope, createCharge},
		KindLink:        {fsm.Base, command(applyLink), grows, linkScope, linkCharge},
		KindRemove:      {fsm.Base, command(applyRemove), exempt, removeScope, uncharged},
		KindRename:      {fsm.Base, command(applyRename), exempt, renameScope, renameCharge},
		KindSetAttr:     {fsm.Base, command(applySetAttr), setAttrGrowth, setAttrScope, setAttrCharge},
		KindSetClass:    {fsm.Base, command(applySetClass), exempt, unscoped, uncharged},
		KindTouch:       {fsm.Base, command(applyTouch), noGrowth, listedInodes, uncharged},
		KindSetXattr:    {fsm.Base, command(applySetXattr), grows, unscoped, xattrCharge},
		KindRemoveXattr: {fsm.Base, command(applyRemoveXattr), noGrowth, unscoped, uncharged},

		KindCommitExtents:   {fsm.Base, command(applyCommit), exempt, firstInode, commitCharge},
		KindPunch:           {fsm.Base, command(applyPunch), punchGrowth, firstInode, punchCharge},
		KindClone:           {fsm.Base, command(applyClone), grows, unscoped, cloneCharge},
		KindReleaseUnlinked: {fsm.Base, command(applyReleaseUnlinked), noGrowth, listedInodes, uncharged},
		KindReap:            {fsm.Base, command(applyReap), exempt, unscoped, uncharged},
		KindPutReplicaSet:   {fsm.Base, command(applyPutReplicaSet), exempt, unscoped, uncharged},
		KindCollected:       {fsm.Base, command(applyCollected), noGrowth, noInodes, uncharged},
		KindRelocate:        {fsm.Base, command(applyRelocate), exempt, unscoped, uncharged},
		KindRecode:          {fsm.Base, command(applyRecode), exempt, unscoped, uncharged},
		KindPutConversion:   {fsm.Base, command(applyPutConversion), exempt, unscoped, uncharged},

		KindLock:              {fsm.Base, command(applyLock), exempt, lockScope, uncharged},
		KindUnlock:            {fsm.Base, command(applyUnlock), exempt, firstInode, uncharged},
		KindReleaseClient:     {fsm.Base, command(applyReleaseClient), noGrowth, unscoped, uncharged},
		KindPutState:          {fsm.Base, command(applyPutListedState), exempt, putStateScope, uncharged},
		KindPutStates:         {fsm.Base, command(applyPutStates), exempt, unscoped, uncharged},
		KindDropStates:        {fsm.Base, command(applyDropStates), noGrowth, dropStatesScope, uncharged},
		KindRecallDelegations: {fsm.Base, command(applyRecallDelegations), noGrowth, unscoped, uncharged},

		KindCreate | byteNames:      {featureByteNames, command(applyCreate), createGrowth, createScope, createCharge},
		KindLink | byteNames:        {featureByteNames, command(applyLink), grows, linkScope, linkCharge},
		KindRemove | byteNames:      {featureByteNames, command(applyRemove), exempt, removeScope, uncharged},
		KindRename | byteNames:      {featureByteNames, command(applyRename), exempt, renameScope, renameCharge},
		KindSetXattr | byteNames:    {featureByteNames, command(applySetXattr), grows, unscoped, xattrCharge},
		KindRemoveXattr | byteNames: {featureByteNames, command(applyRemoveXattr), noGrowth, unscoped, uncharged},

		KindBeginSeal:    {featureSeals, command(applyBeginSeal), exempt, unscoped, uncharged},
		KindAdvanceSeal:  {featureSeals, command(applyAdvanceSeal), noGrowth, unscoped, uncharged},
		KindConfirmSeal:  {featureSeals, command(applyConfirmSeal), noGrowth, unscoped, uncharged},
		KindBeginUnseal:  {featureSeals, command(applyBeginUnseal), noGrowth, unscoped, uncharged},
		KindReopenSeal:   {featureSealRefresh, command(applyReopenSeal), noGrowth, unscoped, uncharged},
		KindFinishUnseal: {featureSeals, command(applyFinishUnseal), noGrowth, unscoped, uncharged},

		KindSetQuota:    {featureQuotas, command(applySetQuota), exempt, unscoped, uncharged},
		KindRemoveQuota: {featureQuotas, command(applyRemoveQuota), exempt, unscoped, uncharged},
		KindCountQuotas: {featureQuotas, command(applyCountQuotas), exempt, unscoped, uncharged},

		KindSwapDefaultQuota: {FeatureDefaultQuotas, command(applySwapDefaultQuota), exempt, unscoped, uncharged},

		KindCreateSnapshot:      {featureSnapshots, command(applyCreateSnapshot), exempt, unscoped, uncharged},
		KindDeleteSnapshot:      {featureSnapshots, command(applyDeleteSnapshot), exempt, unscoped, uncharged},
		KindSweepSnapshot:       {featureSnapshots, command(applySweepSnapshot), exempt, noInodes, uncharged},
		KindSetSnapshotSchedule: {featureSnapshots, command(applySetSnapshotSchedule), exempt, unscoped, uncharged},
		KindRunSnapshotSchedule: {featureSnapshots, command(applyRunSnapshotSchedule), exempt, unscoped, uncharged},
		KindBeginRestore:        {featureSnapshots, command(applyBeginRestore), grows, unscoped, beginRestoreCharge},
		KindAdvanceRestore:      {featureSnapshots, command(applyAdvanceRestore), restoreGrowth, unscoped, restoreCharge},
		KindCancelRestore:       {featureSnapshots, command(applyCancelRestore), noGrowth, unscoped, uncharged},

		KindStepRestore: {featureRestoreSteps, command(applyStepRestore), restoreGrowth, unscoped, restoreCharge},

		KindSwapSnapshotSchedule:   {featureSwaps, command(applySwapSnapshotSchedule), exempt, unscoped, uncharged},
		KindChangeSnapshotSchedule: {featureGrace, command(applyChangeSnapshotSchedule), exempt, unscoped, uncharged},
		KindSwapQuota:              {featureSwaps, command(applySwapQuota), exempt, unscoped, uncharged},

		KindListMigrants:    {FeatureMigrants, command(applyListMigrants), exempt, unscoped, uncharged},
		KindClaimStates:     {FeatureMigrants, command(applyClaimStates), noGrowth, unscoped, uncharged},
		KindTransferClients: {FeatureMigrants, command(applyTransferClients), noGrowth, unscoped, uncharged},

		KindGrantLayout:  {featureLayouts, command(applyGrantLayout), exempt, noInodes, uncharged},
		KindFenceLayouts: {featureLayouts, command(applyFenceLayouts), exempt, noInodes, uncharged},

		KindPutReplicaSets: {FeatureSetBatches, command(applyPutReplicaSets), exempt, unscoped, uncharged},

		KindCountSets:     {FeatureSetSizes, command(applyCountSets), exempt, noInodes, uncharged},
		KindTransferBlobs: {FeatureSetSizes, command(applyTransferBlobs), exempt, noInodes, uncharged},
		KindDropSets:      {FeatureSetSizes, command(applyDropSets), noGrowth, noInodes, uncharged},

		KindSkipIDs: {featureSkippedIDs, command(applySkipIDs), exempt, unscoped, uncharged},

		KindJudgeBlobs: {FeatureStrandedBlobs, command(applyJudgeBlobs), exempt, noInodes, uncharged},

		KindPutJob:    {featureJobs, command(applyPutJob), exempt, noInodes, uncharged},
		KindDeleteJob: {featureJobs, command(applyDeleteJob), noGrowth, noInodes, uncharged},

		KindOffload:        {featureColdTier, command(applyOffload), exempt, noInodes, uncharged},
		KindObjectsDeleted: {featureColdTier, command(applyObjectsDeleted), noGrowth, noInodes, uncharged},
		KindDequeueCold:    {featureColdTier, command(applyDequeueCold), noGrowth, noInodes, uncharged},

		KindFenceKey: {featureKeyFences, command(applyFenceKey), exempt, noInodes, uncharged},

		KindImportObjects: {featureImports, command(applyImportObjects), grows, unscoped, importCharge},
		KindPruneImport:   {featureImports, command(applyPruneImport), exempt, unscoped, uncharged},
		KindRecordSums:    {featureImports, command(applyRecordSums), exempt, noInodes, uncharged},

		KindBeginMirror:  {featureMirrors, command(applyBeginMirror), exempt, unscoped, uncharged},
		KindStageUpdates: {featureMirrors, command(applyStageUpdates), grows, unscoped, rootCharge},
		KindStepMirror:   {featureMirrors, command(applyStepMirror), prepaid, unscoped, rootCharge},

		KindExtract:     {featureExtracts, command(applyExtract), grows, unscoped, extractCharge},
		KindStepAudit:   {featureAudits, command(applyStepAudit), exempt, noInodes, uncharged},
		KindReviewBlobs: {featureAudits, command(applyReviewBlobs), exempt, noInodes, uncharged},

		KindPinJunction:   {featureJunctions, command(applyPinJunction), exempt, unscoped, uncharged},
		KindUnpinJunction: {featureJunctions, command(applyUnpinJunction), noGrowth, unscoped, uncharged},

		KindIndexParents: {featureParents, command(applyIndexParents), indexGrowth, unscoped, uncharged},

		KindMigrate:     {featureMigrations, command(applyMigrate), grows, unscoped, migrateCharge},
		KindForgetNotes: {featureMigrations, command(applyForgetNotes), noGrowth, noInodes, uncharged},

		KindIfUnchanged:  {featureRollbacks, command(applyIfUnchanged), innerGrowth, unscoped, innerCharge},
		KindPinSnapshots: {featureRollbacks, command(applyPinSnapshots), exempt, unscoped, uncharged},

		KindRemoveTree:  {featureRemovals, command(applyRemoveTree), exempt, unscoped, uncharged},
		KindUndoRemoval: {featureRemovals, command(applyUndoRemoval), exempt, unscoped, uncharged},
		KindFreeRemoval: {featureRemovals, command(applyFreeRemoval), exempt, unscoped, uncharged},
		KindPurgeFiles:  {featurePurges, command(applyPurgeFiles), exempt, unscoped, uncharged},

		KindDeleteEntries:    {FeatureSafetyNet, command(applyDeleteEntries), deletionGrowth, unscoped, rootCharge},
		KindChangeGuard:      {FeatureSafetyNet, command(applyChangeGuard), exempt, noInodes, uncharged},
		KindRestoreEntries:   {FeatureSafetyNet, command(applyRestoreEntries), grows, unscoped, rootCharge},
		KindKeepRestoreTimes: {FeatureSafetyNet, command(applyKeepRestoreTimes), exempt, noInodes, uncharged},
		KindSizeRemoval:      {FeatureSafetyNet, command(applySizeRemoval), exempt, noInodes, uncharged},

		KindCountMetadata: {FeatureMetadataQuotas, command(applyCountMetadata), exempt, unscoped, uncharged},

		KindRestartAges: {FeatureArrivals, command(applyRestartAges), exempt, unscoped, uncharged},

		KindDetachUnit:   {featureLifecycle, command(applyDetachUnit), noGrowth, unscoped, uncharged},
		KindReattachUnit: {featureLifecycle, command(applyReattachUnit), noGrowth, unscoped, uncharged},
		KindReclaimUnit:  {featureLifecycle, command(applyReclaimUnit), exempt, unscoped, uncharged},
		KindConvertUnit:  {featureLifecycle, command(applyConvertUnit), exempt, unscoped, uncharged},
	}
}
