package volume

// These types implement fsm.Event. Each is declared beside the code that publishes it.

func (EventChanged) IsEvent()     {}
func (EventDelegated) IsEvent()   {}
func (EventJobs) IsEvent()        {}
func (EventGrown) IsEvent()       {}
func (EventFreed) IsEvent()       {}
func (EventMirror) IsEvent()      {}
func (EventPermissions) IsEvent() {}
func (EventReapable) IsEvent()    {}
func (EventRecall) IsEvent()      {}
func (EventRemovals) IsEvent()    {}
func (EventReplicaSets) IsEvent() {}
func (EventReserved) IsEvent()    {}
func (EventSeal) IsEvent()        {}
func (EventSnapshots) IsEvent()   {}
func (EventSoftLimit) IsEvent()   {}
func (EventStranded) IsEvent()    {}
func (EventUncounted) IsEvent()   {}
func (EventUnlinked) IsEvent()    {}
func (EventUnlocked) IsEvent()    {}
