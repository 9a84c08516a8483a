package adopt

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxNotes limits the notes in one message. When it is reached, the pass blocks until the message is sent.
const maxNotes = 200

// versionOfPulls is the command version from which a pass can record pull times.
const versionOfPulls = 12

// report sends the progress of a pass to the caller. It is safe for concurrent use.
type report struct {
	listed atomic.Int64
	// tagless counts repositories without tags, dangling counts tags whose manifest is missing, and stale counts tags
	// that are in the store but not in Harbor.
	tagless, dangling, stale atomic.Int64

	mu       sync.Mutex // guards the fields below
	send     func(*adminv1.AdoptResponse) error
	counts   adminv1.AdoptCounts
	projects map[string]growth
	notes    []*adminv1.AdoptNote
	warnings []string
}

// growth is the usage that a pass adds to a project.
type growth struct{ bytes, tags int64 }

func (r *report) run(ctx context.Context) error {
	for pace.Sleep(ctx, time.Second) {
		if err := r.sendProgress(); err != nil {
			return err
		}
	}
	return nil
}

// add adds n, which may be nil, to the counts.
func (r *report) add(repository string, n *adminv1.AdoptCounts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	addCounts(&r.counts, n)
	if n.GetBytes()+n.GetNewTags()+n.GetDeletedTags() > 0 {
		if r.projects == nil {
			r.projects = map[string]growth{}
		}
		g := r.projects[meta.ProjectOf(repository)]
		r.projects[meta.ProjectOf(repository)] = growth{g.bytes + n.GetBytes(), g.tags + n.GetNewTags() - n.GetDeletedTags()}
	}
}

func addCounts(into, n *adminv1.AdoptCounts) {
	m := into.ProtoReflect()
	n.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		m.Set(f, protoreflect.ValueOfInt64(m.Get(f).Int()+v.Int()))
		return true
	})
}

func (r *report) note(repository, reference string, skip *skipError) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, &adminv1.AdoptNote{
		Repository: sanitize(repository),
		Reference:  sanitize(reference),
		Kind:       skip.kind,
		Reason:     sanitize(skip.reason),
	})
	if len(r.notes) < maxNotes {
		return nil
	}
	return r.flush()
}

// sanitize quotes text from the old store if it contains anything but printable ASCII.
func sanitize(text string) string {
	if strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' }) {
		return strconv.QuoteToASCII(text)
	}
	return text
}

func (r *report) sendProgress() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.flush()
}

// flush sends a message. The caller must hold r.mu.
func (r *report) flush() error {
	m := &adminv1.AdoptResponse{Counts: &adminv1.AdoptCounts{Keys: r.listed.Load()}, Notes: r.notes, Warnings: r.warnings}
	addCounts(m.GetCounts(), &r.counts)
	r.notes, r.warnings = nil, nil
	return r.send(m)
}

// warn adds the final warnings for the operator to the report.
func (p *pass) warn(ctx context.Context) error {
	r := &p.report
	r.mu.Lock()
	projects, wrote := r.projects, r.counts.GetManifests()+r.counts.GetNewTags() > 0
	deleted := r.counts.GetDeletedTags() > 0 && !p.req.GetDryRun()
	r.mu.Unlock()
	var warnings []string
	err := p.view(ctx, func(v *meta.View) error {
		warnings = p.harborWarnings()
		if deleted {
			warnings = append(warnings, "tags were deleted: if clients still need them, run the listed restore commands now. "+
				"Keep the old registry's garbage collection disabled, because a restore cannot recover layers. "+
				"If it has run, `pontoon gc verify` lists the layers that must be pushed again")
		}
		system, _ := v.System() // the next read returns the error
		if p.harbor != nil && system.GetVersion() < versionOfPulls {
			warnings = append(warnings, "Harbor's pull times were not imported, so retention could delete images that are in use: "+
				"run `pontoon cluster finalize`, and repeat the pass")
		}
		retention, err := v.Retention()
		rules, readErr := retention.Rules("**")
		err = cmp.Or(err, readErr)
		if period := units.Duration(meta.AdoptedStay); wrote {
			if len(rules) > 0 {
				warnings = append(warnings, "retention keeps imported tags for "+period+", and then applies its rules to them: "+
					"check `pontoon retention plan` before that")
			}
			if p.Untagged {
				warnings = append(warnings, "gc.untagged is on: imported manifests without a tag are deleted after "+period+
					", unless they are tagged or pinned by then")
			}
		}
		if err != nil || !p.req.GetDryRun() {
			return err
		}
		over, err := overQuota(v, projects)
		warnings = append(warnings, over...)
		return err
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.warnings = warnings
	return err
}

func (p *pass) harborWarnings() []string {
	tagless, dangling, stale := p.report.tagless.Load(), p.report.dangling.Load(), p.report.stale.Load()
	switch {
	case stale > 0:
		return []string{fmt.Sprintf("skipped tags that are in the store but no longer in Harbor: %d", stale)}
	case p.harbor == nil && tagless+dangling > 0 && !p.req.GetWithoutTags():
		return []string{fmt.Sprintf("repositories without a tag: %d; tags whose manifest is missing: %d. "+
			"If this is Harbor's store, its tags are stale or missing, and deleted images are still in it: "+
			"start with `pontoon import in-place %s --harbor REMOTE --dry-run`",
			tagless, dangling, p.req.GetStore())}
	}
	return nil
}

func overQuota(v *meta.View, projects map[string]growth) (warnings []string, err error) {
	for _, project := range slices.Sorted(maps.Keys(projects)) {
		s, err := v.Quotas().Of(project)
		if err != nil {
			return nil, err
		}
		g, q := projects[project], s.Quota
		exceedsBytes := q.GetBytes() > 0 && s.Used+g.bytes > q.GetBytes()
		exceedsTags := q.GetTags() > 0 && s.Tags+g.tags > q.GetTags()
		if exceedsBytes || exceedsTags {
			warnings = append(warnings, fmt.Sprintf("project %s would have at least %s and %d tags, which exceeds its quota: "+
				"raise the quota first with pontoon quota update",
				project, units.Bytes(s.Used+g.bytes), s.Tags+g.tags))
		}
	}
	return warnings, nil
}
