package runner

import "maps"

// A Task is work that a loop outside the runner retries. It is listed only while it fails.
type Task struct {
	// Name and ID identify the task. ID tells apart the groups or identities that it concerns.
	Name string
	ID   uint32
	// Subject is like Job.Subject.
	Subject func() string
	// Due reports whether this node will still retry the task. Once it is false, the failures
	// are forgotten. If it is nil, only a success ends them. It may be called at any time.
	Due func() bool
}

type taskKey struct {
	name string
	id   uint32
}

// Record notes the outcome of an attempt. A failure is logged and reported like that of a job's
// step. The attempts of one task must not be recorded concurrently.
func (r *Runner) Record(t Task, err error) {
	key := taskKey{t.Name, t.ID}
	r.mu.Lock()
	previous := r.tasks[key]
	rec := r.jobs[previous]
	r.mu.Unlock()
	j := &Job{Name: t.Name, Subject: t.Subject, Leads: t.Due}
	if err == nil || !j.leads() {
		r.dropTask(key, previous)
		return
	}
	if previous != nil && !previous.leads() {
		rec.clear()
	}
	rec.fail(r.log, j, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.jobs, previous)
	r.tasks[key], r.jobs[j] = j, rec
}

// dropAbandoned forgets the failures of the tasks that are no longer due.
func (r *Runner) dropAbandoned() {
	r.mu.Lock()
	tasks := maps.Clone(r.tasks)
	r.mu.Unlock()
	for key, j := range tasks {
		if !j.leads() {
			r.dropTask(key, j)
		}
	}
}

// dropTask forgets the failures of a task, unless a later one has replaced j.
func (r *Runner) dropTask(key taskKey, j *Job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tasks[key] == j {
		delete(r.tasks, key)
		delete(r.jobs, j)
	}
}
