package conf

import "time"

// Volumes configures the retention of deleted volumes and removed trees.
type Volumes struct {
	Keep        time.Duration `conf:"keep_deleted" desc:"time during which hawser volume undelete can restore a volume; the value on the node that deletes it applies" min:"0s" max:"8760h"`
	KeepRemoved time.Duration `conf:"keep_removed" desc:"time during which hawser rm undo can restore a file or tree, and by default what a rule or migration has deleted; the value on the node that removes it applies" min:"0s" max:"8760h"`
}

func defaultVolumes() Volumes { return Volumes{Keep: 24 * time.Hour, KeepRemoved: 24 * time.Hour} }
