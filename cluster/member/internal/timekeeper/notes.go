package timekeeper

// # What a site sees
//
// If most clocks jump forward by an hour, new files get the new time within 10 minutes, but automatic
// deletions go by the old time for an hour. If most clocks jump back, timestamps follow within a day.
