package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxMeasurements limits a node's concurrent measurements for logged-in users. Each holds a View, and may hold a row
	// for each tag.
	maxMeasurements = 2
	// measureHeartbeat is the interval of the empty messages that keep the stream of a measurement alive.
	measureHeartbeat = 10 * time.Second
)

// measureLimiter allows one running measurement for each subject. The admin socket has no subject and gets its own slot.
type measureLimiter struct {
	mu   sync.Mutex // guards busy
	busy map[string]bool
}

func (l *measureLimiter) acquire(subject string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	logins := len(l.busy)
	if l.busy[""] {
		logins--
	}
	switch {
	case l.busy[subject]:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is already measuring sizes for you: try again when that has finished")
	case subject != "" && logins >= maxMeasurements:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is measuring sizes for %d other users: try again later, or use another node", logins)
	}
	l.busy[subject] = true
	return nil
}

func (l *measureLimiter) release(subject string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.busy, subject)
}

func (c careService) MeasureSpace(
	ctx context.Context, req *adminv1.MeasureSpaceRequest, to *connect.ServerStream[adminv1.MeasureSpaceResponse],
) error {
	in, err := parsePattern(cmp.Or(req.GetRepositories(), policy.Everything))
	if err != nil {
		return err
	}
	throttle, lastHeartbeat := c.throttleIfLong(ctx), time.Now()
	m := meta.Measurement{Repositories: string(in), By: cmp.Or(meta.Grain(req.GetBy()), in.defaultGrain()), Rest: func() error {
		if time.Since(lastHeartbeat) < measureHeartbeat {
			return throttle()
		}
		lastHeartbeat = time.Now()
		return to.Send(&adminv1.MeasureSpaceResponse{})
	}}
	if m.Image, err = parseTagAndDigest("", req.GetDigest()); err != nil {
		return err
	}
	if m.Image != "" && (in.name() == "" || req.GetBy() != "") {
		return invalidField(metav1.Noun_NOUN_DIGEST, "digest", "expected it with one repository, and without by")
	}
	m.CountUntagged = req.GetCountUntagged() && m.Image == ""
	id, _ := identityOf(ctx)
	if err := c.limiter.acquire(id.Subject); err != nil {
		return err
	}
	defer c.limiter.release(id.Subject)
	rows, last, err := c.measure(ctx, m)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(rows, maxPageSize) {
		page := &adminv1.MeasureSpaceResponse{}
		for _, row := range chunk {
			page.Rows = append(page.Rows, spaceOf(row))
		}
		if err := cmp.Or(to.Send(page), throttle()); err != nil {
			return err
		}
	}
	return to.Send(last)
}

func (c careService) measure(ctx context.Context, m meta.Measurement) (rows []meta.Space, last *adminv1.MeasureSpaceResponse, err error) {
	name := repoPattern(m.Repositories).name()
	err = viewAsCaller(ctx, c.ledger, name, func(v callerView) (err error) {
		var total meta.Space
		m.Who = v.id
		if rows, total, err = m.Measure(v.View); err != nil {
			return err
		}
		if name != "" && total.Trash == 0 {
			if _, err := v.Repository(name); err != nil {
				advice := cmp.Or(defaultProjectNote(name+"/**"), "the pattern for all repositories below it is '"+name+"/**'")
				return fmt.Errorf("%w; %s", err, advice)
			}
		}
		last = &adminv1.MeasureSpaceResponse{
			Total:   spaceOf(total),
			Index:   v.Index(),
			By:      string(m.By),
			Partial: !v.rights.Allows(policy.Pull, policy.Everything),
		}
		if m.Image != "" {
			last.By = "image"
		}
		if m.CountUntagged {
			last.Untagged = &total.Untagged
		}
		last.Notes, err = c.reclaimNotes(v, m.Repositories)
		if defaultProjectNote(m.Repositories) != "" {
			last.Notes = append(last.Notes, defaultProjectNote(m.Repositories))
		}
		return err
	})
	return rows, last, err
}

// defaultProjectNote returns a note if pattern selects the default project, because it misses the names without a slash.
// Otherwise it returns "".
func defaultProjectNote(pattern string) string {
	if project := meta.ProjectOf(""); pattern == project+"/**" {
		return "the project " + project + " also has all names without a slash: see `pontoon du --by repository`"
	}
	return ""
}

// defaultGrain returns the grouping one level below the pattern.
func (p repoPattern) defaultGrain() meta.Grain {
	switch {
	case p == policy.Everything:
		return meta.ByProject
	case p.name() != "":
		return meta.ByTag
	}
	return meta.ByRepository
}

func spaceOf(s meta.Space) *adminv1.Space {
	return &adminv1.Space{Name: s.Name, Size: s.Size(), Shared: s.Shared, Held: s.Held, Frees: s.Frees, Trash: s.Trash}
}

// reclaimNotes describes the delays between a deletion and the release of its storage.
func (c careService) reclaimNotes(v callerView, pattern string) (out []string, err error) {
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	settings, trash := system.GetSettings(), "the trash holds no deleted image"
	if keep := meta.Window(system, pattern, ""); keep > 0 {
		trash = "the trash holds a deleted image for " + units.Duration(keep)
	}
	if len(settings.GetTrash().GetWindows()) > 0 {
		trash += ", unless trash.patterns says otherwise"
	}
	out = []string{
		trash + "; garbage collection frees its bytes " +
			units.Duration(settings.GetGrace()+settings.GetDeleteDelay()) + " later at the earliest",
	}
	e, err := c.erasure(v)
	if e.GetSnapshots() == 0 {
		return out, err
	}
	backups := "backups keep deleted layers until those backups expire"
	if held := e.GetHeldSnapshots(); len(held) > 0 && v.rights.Allows(policy.Review, policy.Everything) {
		backups += "; on hold: " + strings.Join(held, ", ")
	} else if until := e.GetSnapshotsUntil(); until != nil && len(held) == 0 {
		backups += ", about " + until.AsTime().Format(time.DateOnly)
	}
	return append(out, backups), err
}
