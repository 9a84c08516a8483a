package outdated

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxLifeElements keeps a life within its limit of 255 bytes.
const maxLifeElements = 7

const notFinalized = "the upgrade is not finalized: upgrade all nodes, run `pontoon cluster finalize`, and try again"

// PlanResume returns the command that makes this cluster's history the valid one, and describes what that loses. The command is nil
// if there is no other history, and loss is empty if it only ends a pause. PlanResume fails if the cluster would be paused again.
func (g *Guard) PlanResume(ctx context.Context) (_ *metav1.ResumeWebhooks, loss string, err error) {
	own, err := g.readHistory(ctx, meta.Read{})
	if err != nil {
		return nil, "", err
	}
	var readers sync.WaitGroup
	for _, l := range g.cfg.Locations() {
		readers.Go(func() { g.publisherOf(l).updateCopies(ctx, l, firstTimeout) })
	}
	_ = g.compare(ctx, firstReading, g.cfg.Locations()...) // describeLoss reports the errors.
	readers.Wait()
	s := g.state.Load()
	resume, loss, err := s.planIncarnation()
	if err != nil {
		return nil, "", err
	}
	missing := g.copyRevocations(own)
	switch {
	case len(missing) == 0:
		return resume, loss, nil
	case resume != nil && s.pauseCause() == succession.Canceled:
		resume.Accepted = missing
		return resume, loss + ". That includes " + describeCopyRevocations(missing), nil
	case resume != nil, own.paused, s.findings.Conflict != nil: // The status reports the revocations afterwards.
		return resume, loss, nil
	case s.version < versionOfTimelines:
		return nil, "", cannotResume(notFinalized)
	}
	return &metav1.ResumeWebhooks{Accepted: missing}, describeCopyRevocations(missing) + ", unless you have repeated them", nil
}

// planIncarnation is PlanResume without the revocations of copies.
func (s *state) planIncarnation() (_ *metav1.ResumeWebhooks, loss string, err error) {
	conflict := s.findings.Conflict
	takenOver := conflict != nil && conflict.Successor.Cause.IsTakeover()
	switch {
	case !s.isOutdated() && (conflict == nil || takenOver):
		return nil, "", nil
	case takenOver:
		return nil, "", cannotResume(fmt.Sprintf("another cluster has taken over %s. "+
			"Only if that cluster is permanently gone, or was a drill, %s, and try again", conflict, conflict.TakeBack()))
	case s.version < versionOfResume:
		return nil, "", cannotResume(notFinalized)
	case s.isCorrected():
		return s.nextIncarnation(), "", nil
	}
	return s.nextIncarnation(), s.findings.describeLoss(), nil
}

func cannotResume(reason string) error {
	return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CLUSTER, "cannot resume: %s", reason)
}

// nextIncarnation returns an incarnation that descends from all others, so that it can take over their ownership markers (GC-9).
func (s *state) nextIncarnation() *metav1.ResumeWebhooks {
	incarnation, lives := s.self.Incarnation, strings.Split(s.self.Life, ".")
	for _, f := range s.findings.all {
		for _, p := range f.later {
			incarnation = max(incarnation, p.Incarnation)
			if last := p.Life[strings.LastIndexByte(p.Life, '.')+1:]; !slices.Contains(lives, last) {
				lives = append(lives, last)
			}
		}
	}
	lives = append(slices.DeleteFunc(lives, func(life string) bool { return life == "" }), rand.Text())
	return &metav1.ResumeWebhooks{Incarnation: incarnation + 1, Life: strings.Join(lives[max(0, len(lives)-maxLifeElements):], ".")}
}

func (fs *findings) describeLoss() string {
	loss := "all pushes, deletions and revocations that only the other history has"
	if fs.Conflict != nil {
		if last, _ := fs.Conflict.LastChanges(); last.Index != 0 {
			loss += ", up to " + last.String()
		}
	}
	loss += ". Revoked credentials stay valid, and replication may overwrite newer tags"
	for _, f := range fs.all {
		if f.err != nil {
			loss += ". A location that could not be read may have more: " + f.err.Error()
		}
	}
	return loss
}

// prepareResume records a pause for the command to end, if the command version starts a new incarnation only then.
func (g *Guard) prepareResume(ctx context.Context, s *state) error {
	if s.cause != "" || s.version >= versionOfTimelines {
		return nil
	}
	return g.proposeAsNode(ctx, meta.PauseOutdated(string(succession.NewerMarker), 0))
}
