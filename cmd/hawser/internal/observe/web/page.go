package web

import (
	"bytes"
	"context"
	_ "embed" // for the template
	"html/template"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	pageLifetime   = 4 * time.Second // the script reloads every 5 s
	mediumInterval = 10 * time.Second
	slowInterval   = 30 * time.Second // for queries that scan metadata or all clients
	// queryWait is how long a rendering waits for queries. An unresponsive node delays them by 2 s.
	queryWait = 2500 * time.Millisecond
)

//go:embed page.html
var pageTemplate string

// A Page renders on demand, and shares each rendering between all browsers.
type Page struct {
	template *template.Template
	source   *api.Endpoints
	space    *history.Space
	ctx      context.Context
	cancel   context.CancelFunc
	queries  sync.WaitGroup

	status  feed[overview]
	top     feed[monitor.Top]
	history feed[recentPast]
	events  feed[table[eventlog.Event]]
	repairs feed[table[repairRow]]
	lists   []*list

	mu       sync.Mutex
	rendered time.Time
	html     []byte
	err      error
}

// A view is the template's input.
type view struct {
	Time    time.Time
	Status  reading[overview]
	Top     reading[monitor.Top]
	History reading[recentPast]
	Events  reading[table[eventlog.Event]]
	Repairs reading[table[repairRow]]
	Lists   []*list
}

// NewPage returns the page of the cluster that s belongs to.
func NewPage(s *api.Endpoints, space *history.Space) *Page {
	p := &Page{template: template.Must(template.New("page").Funcs(formats).Parse(pageTemplate)), lists: newLists(s)}
	p.source, p.space = s, space
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.history.interval, p.repairs.interval = mediumInterval, mediumInterval
	p.history.query = (&timeline{source: s}).charts
	p.status.query = func(ctx context.Context) (overview, error) {
		st, err := s.Status(ctx)
		if err != nil {
			return overview{}, err
		}
		return overviewOf(st, space.Record(st.Cluster)), nil
	}
	p.top.query = func(ctx context.Context) (monitor.Top, error) {
		return s.Top(ctx, monitor.TopQuery{Sort: monitor.ByLoad, Limit: api.DefaultTopLimit})
	}
	p.events.query = func(ctx context.Context) (table[eventlog.Event], error) {
		list, err := s.Events(ctx, eventlog.Query{Limit: maxSampleRows})
		slices.Reverse(list.Events)
		for i, e := range list.Events {
			list.Events[i] = e.ForPeople()
		}
		return table[eventlog.Event]{Rows: list.Events, More: list.Truncated, Notes: listing.Missing(list.Missing)}, err
	}
	p.repairs.query = func(ctx context.Context) (table[repairRow], error) {
		list, err := s.RepairStatus(ctx)
		return repairTable(list), err
	}
	return p
}

// recordSpace records the usable space each minute until the page is closed, also while no browser shows it.
func (p *Page) recordSpace() {
	for wait.Sleep(p.ctx, time.Minute) {
		ctx, cancel := context.WithTimeout(p.ctx, queryTimeout)
		st, err := p.source.Status(api.AllowPartial(ctx, func(string) {})) // the other pools still get their samples
		cancel()
		if err == nil { // otherwise the next sample covers this minute too
			p.space.Record(st.Cluster)
		}
	}
}

// ServeHTTP implements http.Handler.
func (p *Page) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	html, err := p.render()
	if err != nil {
		http.Error(w, "Failed to render the page: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write(html) // the browser may have gone
}

func (p *Page) render() ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.ctx.Err(); err != nil {
		return nil, err
	}
	if time.Since(p.rendered) >= pageLifetime {
		p.refresh()
		var b bytes.Buffer
		p.err = p.template.Execute(&b, view{
			Time: time.Now(), Status: p.status.read(), Top: p.top.read(), History: p.history.read(), Events: p.events.read(),
			Repairs: p.repairs.read(), Lists: p.lists,
		})
		p.html, p.rendered = b.Bytes(), time.Now()
	}
	return p.html, p.err
}

// refresh starts the queries that are due. Those that outlast queryWait continue for a later rendering.
func (p *Page) refresh() {
	var round sync.WaitGroup
	for _, refresh := range []func(context.Context, *sync.WaitGroup){
		p.status.refresh, p.top.refresh, p.history.refresh, p.events.refresh, p.repairs.refresh,
	} {
		refresh(p.ctx, &round)
	}
	for _, l := range p.lists {
		l.feed.refresh(p.ctx, &round)
	}
	waiting, done := context.WithTimeout(p.ctx, queryWait)
	p.queries.Go(func() {
		round.Wait()
		done()
	})
	<-waiting.Done()
}

// Close ends the queries.
func (p *Page) Close() {
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queries.Wait()
}
