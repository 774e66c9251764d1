package registry

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// The features that the registry's commands belong to.
var (
	featureDeferredFences = fsm.Feature{Name: "deferred fences", Level: cluster.Level4}
	featureRemotes        = fsm.Feature{Name: "remotes", Level: cluster.Level5}
)

// FeatureTrust is the feature of SetTrust.
var FeatureTrust = fsm.Feature{Name: "secure clusters", Level: cluster.Level3}

// FeatureExports is the feature of SetExports.
var FeatureExports = fsm.Feature{Name: "changes to exports", Level: cluster.Level3}

// commands lists every command of the registry by kind, with the feature that a cluster
// needs to propose it and a function that returns an empty command to decode into. Unlike a
// volume's table, it has no columns for growth, scope and quotas: the registry's commands are never
// refused for space, and its group has neither read leases nor quotas.
var commands = [256]struct {
	feature fsm.Feature
	create  func() command
}{
	KindInitCluster:    {fsm.Base, empty[InitCluster]},
	KindPutNode:        {fsm.Base, empty[PutNode]},
	KindRemoveNode:     {fsm.Base, empty[RemoveNode]},
	KindSetNodeState:   {fsm.Base, empty[SetNodeState]},
	KindPutStore:       {fsm.Base, empty[PutStore]},
	KindSetStoreState:  {fsm.Base, empty[SetStoreState]},
	KindCreateVolume:   {fsm.Base, empty[CreateVolume]},
	KindPutIdentity:    {fsm.Base, empty[PutIdentity]},
	KindRemoveIdentity: {fsm.Base, empty[RemoveIdentity]},
	KindPurgeIdentity:  {fsm.Base, empty[PurgeIdentity]},
	KindAssignIdentity: {fsm.Base, empty[AssignIdentity]},
	KindServeIdentity:  {fsm.Base, empty[ServeIdentity]},
	KindTakeLead:       {fsm.Base, empty[TakeLead]},
	KindDrainNode:      {fsm.Base, empty[DrainNode]},
	KindPutClient:      {fsm.Base, empty[PutClient]},
	KindDeleteClient:   {fsm.Base, empty[DeleteClient]},
	KindDrainStore:     {fsm.Base, empty[DrainStore]},
	KindRebalance:      {fsm.Base, empty[Rebalance]},
	KindDeleteVolume:   {fsm.Base, empty[DeleteVolume]},
	KindUndeleteVolume: {fsm.Base, empty[UndeleteVolume]},
	KindPurgeVolume:    {fsm.Base, empty[PurgeVolume]},
	KindRaiseLevel:     {fsm.Base, empty[RaiseLevel]},

	KindAddAPIToken:    {featureAPITokens, empty[AddAPIToken]},
	KindRevokeAPIToken: {featureAPITokens, empty[RevokeAPIToken]},
	KindAttach:         {FeatureAttachments, empty[Attach]},
	KindDetach:         {FeatureAttachments, empty[Detach]},
	KindSetPoolDNSName: {FeaturePools, empty[SetPoolDNSName]},
	KindSetNodePool:    {FeaturePools, empty[SetNodePool]},
	KindMoveVolume:     {FeaturePools, empty[MoveVolume]},
	KindAdoptVolume:    {FeaturePools, empty[AdoptVolume]},
	KindStopVolume:     {FeatureRecoveries, empty[StopVolume]},
	KindOfferReplicas:  {FeatureRecoveries, empty[OfferReplicas]},
	KindContinueVolume: {FeatureRecoveries, empty[ContinueVolume]},
	KindAcceptRecovery: {FeatureRecoveries, empty[AcceptRecovery]},
	KindUpdateGrace:    {FeatureRecoveries, empty[UpdateGrace]},

	KindSetTrust:          {FeatureTrust, empty[SetTrust]},
	KindSetExports:        {FeatureExports, empty[SetExports]},
	KindDeferFence:        {featureDeferredFences, empty[DeferFence]},
	KindCompleteFence:     {featureDeferredFences, empty[CompleteFence]},
	KindSkipIDs:           {featureSkippedIDs, empty[SkipIDs]},
	KindRemoveIfUnchanged: {featureCheckedRemovals, empty[RemoveIfUnchanged]},
	KindAddJunction:       {featureJunctions, empty[AddJunction]},
	KindAdvanceJunction:   {featureJunctions, empty[AdvanceJunction]},
	KindPutRemote:         {featureRemotes, empty[PutRemote]},
	KindPauseDeletions:    {featurePauses, empty[PauseDeletions]},
	KindBeginMaintenance:  {FeatureMaintenance, empty[BeginMaintenance]},
	KindEndMaintenance:    {FeatureMaintenance, empty[EndMaintenance]},
	KindSwapBackupRecord:  {FeatureClusterBackups, empty[SwapBackupRecord]},
	KindSetSecrets:        {featureSecrets, empty[SetSecrets]},
}

func empty[C any, P interface {
	*C
	command
}]() command {
	return P(new(C))
}
