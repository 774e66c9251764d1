package durable

import "time"

// GracePeriod is how long a job postpones the deletions that a change of its settings
// causes, unless an administrator has confirmed the change.
const GracePeriod = time.Hour
