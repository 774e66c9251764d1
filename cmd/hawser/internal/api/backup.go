package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// Backups is the part of a Backend that manages backups. A location is s3://BUCKET/PREFIX,
// REMOTE:PREFIX or an absolute directory. A method that returns a job only starts it.
type Backups interface {
	BackupJobs(ctx context.Context, volume string) ([]BackupJob, error)
	BackupLocation(ctx context.Context, location string) (string, error)
	ListBackups(ctx context.Context, location string, limit int) (BackupList, error)
	ExpiredBackups(ctx context.Context, location string, keep backup.Retention) ([]uint64, error)
	CreateBackup(ctx context.Context, req CreateBackupRequest) (BackupJob, error)
	RestoreBackup(ctx context.Context, req BackupRequest) (BackupJob, error)
	VerifyBackups(ctx context.Context, req BackupRequest) (BackupJob, error)
	PruneBackups(ctx context.Context, req BackupRequest) (BackupJob, error)
	PromoteVolume(ctx context.Context, req PromoteRequest) (BackupJob, error)
	CancelBackup(ctx context.Context, req CancelBackupRequest) ([]BackupJob, error)
}

// A BackupJob is the status of a backup, restore, verify or prune job.
type BackupJob = backup.Status

// A BackupList holds the newest of Total backups, oldest first.
type BackupList struct {
	Backups []backup.Backup `json:"backups"`
	Total   int             `json:"total"`
}

// A CreateBackupRequest takes a backup, and changes the stored options that are not nil.
type CreateBackupRequest struct {
	Volume   string `json:"volume"`
	Location string `json:"location"`
	Full     bool   `json:"full,omitempty"`
	// IfDue takes a backup only if there is none yet, or the schedule is due.
	IfDue      bool           `json:"if_due,omitempty"`
	Rate       *uint64        `json:"rate,omitempty"`
	Every      *time.Duration `json:"every_ns,omitempty"`
	Keep       *uint32        `json:"keep,omitempty"`
	KeepWithin *time.Duration `json:"keep_within_ns,omitempty"`
}

// A BackupRequest starts a restore, verify or prune job.
type BackupRequest struct {
	Location string `json:"location"`
	Volume   string `json:"volume,omitempty"` // to restore to
	backup.Options
}

// A PromoteRequest makes a volume that follows backups writable.
type PromoteRequest struct {
	Volume string `json:"volume"`
	Now    bool   `json:"now,omitempty"` // do not look for a newer backup
}

// A CancelBackupRequest stops the backup, verify and prune jobs of a location.
type CancelBackupRequest struct {
	Location string `json:"location"`
	Type     string `json:"type,omitempty"`   // only jobs of this type
	Forget   bool   `json:"forget,omitempty"` // also delete the backup job's snapshots
}

func backupRoutes(mux *http.ServeMux, b Backups) {
	mux.HandleFunc("GET /v1/backups/jobs", func(w http.ResponseWriter, r *http.Request) {
		list, err := b.BackupJobs(r.Context(), r.URL.Query().Get("volume"))
		answer(w, list, err)
	})
	mux.HandleFunc("GET /v1/backups", func(w http.ResponseWriter, r *http.Request) {
		limit, _ := strconv.Atoi(r.URL.Query().Get("limit")) // the backend refuses 0
		list, err := b.ListBackups(r.Context(), r.URL.Query().Get("location"), limit)
		answer(w, list, err)
	})
	mux.HandleFunc("GET /v1/backups/location", func(w http.ResponseWriter, r *http.Request) {
		name, err := b.BackupLocation(r.Context(), r.URL.Query().Get("location"))
		answer(w, name, err)
	})
	mux.HandleFunc("GET /v1/backups/expired", func(w http.ResponseWriter, r *http.Request) {
		var keep backup.Retention
		q := r.URL.Query()
		if _, err := fmt.Sscan(q.Get("keep")+" "+q.Get("keep_within_ns"), &keep.Keep, &keep.Within); err != nil {
			answer(w, nil, cluster.EINVAL.Errorf("keep and keep_within_ns must be numbers"))
			return
		}
		numbers, err := b.ExpiredBackups(r.Context(), q.Get("location"), keep)
		answer(w, numbers, err)
	})
	mux.HandleFunc("POST /v1/backups", result(b.CreateBackup))
	mux.HandleFunc("POST /v1/backups/restore", result(b.RestoreBackup))
	mux.HandleFunc("POST /v1/backups/verify", result(b.VerifyBackups))
	mux.HandleFunc("POST /v1/backups/prune", result(b.PruneBackups))
	mux.HandleFunc("POST /v1/backups/promote", result(b.PromoteVolume))
	mux.HandleFunc("POST /v1/backups/cancel", result(b.CancelBackup))
}

// BackupJobs lists the jobs of a volume, or of all volumes if it is empty.
func (c *Client) BackupJobs(ctx context.Context, volume string) (list []BackupJob, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/backups/jobs?volume="+url.QueryEscape(volume), nil, &list)
	return list, err
}

// BackupLocation validates a location, and returns the name that its jobs have.
func (c *Client) BackupLocation(ctx context.Context, location string) (name string, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/backups/location?location="+url.QueryEscape(location), nil, &name)
	return name, err
}

// ListBackups lists the newest complete backups at a location.
func (c *Client) ListBackups(ctx context.Context, location string, limit int) (list BackupList, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/backups?"+url.Values{"location": {location}, "limit": {strconv.Itoa(limit)}}.Encode(), nil, &list)
	return list, err
}

// ExpiredBackups returns the numbers of the backups that PruneBackups would delete.
// A location without a repository has none.
func (c *Client) ExpiredBackups(ctx context.Context, location string, keep backup.Retention) (numbers []uint64, err error) {
	query := url.Values{"location": {location}, "keep": {fmt.Sprint(keep.Keep)}, "keep_within_ns": {fmt.Sprint(int64(keep.Within))}}
	err = c.do(ctx, http.MethodGet, "/v1/backups/expired?"+query.Encode(), nil, &numbers)
	return numbers, err
}

// CreateBackup starts a backup.
func (c *Client) CreateBackup(ctx context.Context, req CreateBackupRequest) (out BackupJob, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/backups", req, &out)
	return out, err
}

// RestoreBackup creates a volume and starts to restore it.
func (c *Client) RestoreBackup(ctx context.Context, req BackupRequest) (out BackupJob, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/backups/restore", req, &out)
	return out, err
}

// VerifyBackups starts to verify backups.
func (c *Client) VerifyBackups(ctx context.Context, req BackupRequest) (out BackupJob, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/backups/verify", req, &out)
	return out, err
}

// PruneBackups starts to delete old backups.
func (c *Client) PruneBackups(ctx context.Context, req BackupRequest) (out BackupJob, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/backups/prune", req, &out)
	return out, err
}

// PromoteVolume starts a promotion.
func (c *Client) PromoteVolume(ctx context.Context, req PromoteRequest) (out BackupJob, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/backups/promote", req, &out)
	return out, err
}

// CancelBackup stops jobs, and returns them as they were.
func (c *Client) CancelBackup(ctx context.Context, req CancelBackupRequest) (out []BackupJob, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/backups/cancel", req, &out)
	return out, err
}
