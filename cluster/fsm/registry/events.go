package registry

// These types implement fsm.Event. Each is declared beside the code that publishes it.

func (FencesChanged) IsEvent()   {}
func (IdentityChanged) IsEvent() {}
func (LevelRaised) IsEvent()     {}
func (NodeChanged) IsEvent()     {}
func (StoreChanged) IsEvent()    {}
func (VolumeChanged) IsEvent()   {}
func (VolumeCreated) IsEvent()   {}
