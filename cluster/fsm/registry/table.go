package registry

import "github.com/hawserfs/hawser/cluster/fsm"

// commands lists every command of the registry by kind, with a function that returns an empty command
// to decode into. Unlike a volume's table, it has no columns for growth, scope and quotas: the registry's
// commands are never refused for space, and its group has neither read leases nor quotas.
var commands = [256]struct {
	create  func() command
	feature fsm.Feature // set for a command that the previous release cannot apply
}{
	KindInitCluster:    {create: empty[InitCluster]},
	KindPutNode:        {create: empty[PutNode]},
	KindRemoveNode:     {create: empty[RemoveNode]},
	KindSetNodeState:   {create: empty[SetNodeState]},
	KindPutStore:       {create: empty[PutStore]},
	KindSetStoreState:  {create: empty[SetStoreState]},
	KindCreateVolume:   {create: empty[CreateVolume]},
	KindPutIdentity:    {create: empty[PutIdentity]},
	KindRemoveIdentity: {create: empty[RemoveIdentity]},
	KindPurgeIdentity:  {create: empty[PurgeIdentity]},
	KindAssignIdentity: {create: empty[AssignIdentity]},
	KindServeIdentity:  {create: empty[ServeIdentity]},
	KindTakeLead:       {create: empty[TakeLead]},
	KindDrainNode:      {create: empty[DrainNode]},
	KindPutClient:      {create: empty[PutClient]},
	KindDeleteClient:   {create: empty[DeleteClient]},
	KindDrainStore:     {create: empty[DrainStore]},
	KindRebalance:      {create: empty[Rebalance]},
	KindDeleteVolume:   {create: empty[DeleteVolume]},
	KindUndeleteVolume: {create: empty[UndeleteVolume]},
	KindPurgeVolume:    {create: empty[PurgeVolume]},
	KindRaiseLevel:     {create: empty[RaiseLevel]},

	KindAddAPIToken:    {create: empty[AddAPIToken]},
	KindRevokeAPIToken: {create: empty[RevokeAPIToken]},
	KindAttach:         {create: empty[Attach]},
	KindDetach:         {create: empty[Detach]},
	KindSetPoolDNSName: {create: empty[SetPoolDNSName]},
	KindSetNodePool:    {create: empty[SetNodePool]},
	KindMoveVolume:     {create: empty[MoveVolume]},
	KindAdoptVolume:    {create: empty[AdoptVolume]},
	KindStopVolume:     {create: empty[StopVolume]},
	KindOfferReplicas:  {create: empty[OfferReplicas]},
	KindContinueVolume: {create: empty[ContinueVolume]},
	KindAcceptRecovery: {create: empty[AcceptRecovery]},
	KindUpdateGrace:    {create: empty[UpdateGrace]},

	KindSetTrust:          {create: empty[SetTrust]},
	KindSetExports:        {create: empty[SetExports]},
	KindDeferFence:        {create: empty[DeferFence]},
	KindCompleteFence:     {create: empty[CompleteFence]},
	KindSkipIDs:           {create: empty[SkipIDs]},
	KindRemoveIfUnchanged: {create: empty[RemoveIfUnchanged]},
	KindAddJunction:       {create: empty[AddJunction]},
	KindAdvanceJunction:   {create: empty[AdvanceJunction]},
	KindPutRemote:         {create: empty[PutRemote]},
	KindPauseDeletions:    {create: empty[PauseDeletions]},
	KindBeginMaintenance:  {create: empty[BeginMaintenance]},
	KindEndMaintenance:    {create: empty[EndMaintenance]},
	KindSwapBackupRecord:  {create: empty[SwapBackupRecord]},
	KindSetSecrets:        {create: empty[SetSecrets]},
}

func empty[C any, P interface {
	*C
	command
}]() command {
	return P(new(C))
}
