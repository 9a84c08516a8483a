package owner

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
)

// StopRewriting makes a change of a marker in a bucket move it to a series (OWNER-6), once finalized reports that the cluster
// cannot return to an earlier release. Call it before the first write.
func (m *Markers) StopRewriting(finalized func() bool) {
	if m.cfg.Delete != nil {
		m.finalized = finalized
	}
	if l := m.cfg.Location; l != nil {
		l.Markers.StopRewriting(finalized)
	}
}

// changesRegularly reports whether a marker changes without an operator's command. Other markers are cheaper to read in place.
func changesRegularly(name string) bool {
	return name == MarkName || name == objectname.ReplicaMarker || strings.HasPrefix(name, targetPrefix)
}

// hasConditions reports whether the store has passed the test of both standard conditions.
func (m *Markers) hasConditions(ctx context.Context) bool {
	return m.replaces.run(ctx, m.probe, nil) == nil
}

// replaceInPlace replaces a marker that the store's own conditions protect. After StopRewriting, it writes a pointer to a new
// series instead. One conditional write decides in both cases, so the two kinds of writer can compete.
func (m *Markers) replaceInPlace(ctx context.Context, name string, body []byte, version string) (string, error) {
	if m.finalized == nil || !m.finalized() || !changesRegularly(name) {
		return m.cfg.Objects.PutIfMatch(ctx, name, body, version)
	}
	switch err := m.series.check(ctx); {
	case isDefect(err):
		return m.cfg.Objects.PutIfMatch(ctx, name, body, version)
	case err != nil:
		return "", err
	}
	p := pointer{ID: newID()}
	anchor, err := p.encode(body)
	if err != nil {
		return "", err
	}
	next, err := m.createTarget(ctx, p, body)
	if err != nil {
		return "", err
	}
	if _, err := m.cfg.Objects.PutIfMatch(ctx, name, anchor, version); err != nil {
		return "", err
	}
	return next, nil
}

// updatePointerOwner writes a new owner into the pointer of s, for the readers that do not follow pointers.
func (m *Markers) updatePointerOwner(ctx context.Context, name string, s stored, marker []byte) {
	anchor, err := s.to.encode(marker)
	if err != nil || bytes.Equal(anchor, s.anchor) || s.to.Location != "" || !m.hasConditions(ctx) {
		return
	}
	_, _ = m.cfg.Objects.PutIfMatch(ctx, name, anchor, s.anchorVersion) // The marker decides, and its next write tries again.
}

// isEmptiedReplica reports whether the error of a read means that the series of a replica's marker was deleted. That marker
// counts as missing: a mass deletion can spare a pointer that the leader wrote meanwhile, and must not end the replication.
func isEmptiedReplica(s stored, err error) bool {
	dangling, ok := errors.AsType[*danglingError](err)
	return ok && dangling.name == objectname.ReplicaMarker && s.to.Location == ""
}

// recreateReplicaMarker replaces the pointer of an emptied replica with a marker. It returns exists for any other marker.
func (m *Markers) recreateReplicaMarker(ctx context.Context, body []byte, exists error) (string, error) {
	s, err := m.read(ctx, objectname.ReplicaMarker)
	if !isEmptiedReplica(s, err) {
		return "", exists
	}
	if !m.hasConditions(ctx) {
		return "", err
	}
	version, err := m.cfg.Objects.PutIfMatch(ctx, objectname.ReplicaMarker, body, s.anchorVersion)
	if errors.Is(err, blobs.ErrChanged) {
		return "", exists
	}
	return version, err
}

// newProbe returns the name of an object for one test, and a function that deletes it. All tests of a directory share one object.
func (m *Markers) newProbe(ctx context.Context) (name string, remove func()) {
	if m.cfg.Delete == nil {
		return probeName, func() {}
	}
	name = probeName + "-" + newID()
	return name, func() {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		_ = m.cfg.Delete(ctx, name) // A leftover test object is harmless.
	}
}

// TryToWrite is like the function TryToWrite. Once the store has ignored the condition, each call uses a new object.
func (m *Markers) TryToWrite(ctx context.Context) error {
	name := probeName
	if m.acceptedProbe.Load() {
		var remove func()
		name, remove = m.newProbe(ctx)
		defer remove()
	}
	accepted, err := tryToWrite(ctx, m.cfg.Objects, name)
	if accepted {
		m.acceptedProbe.Store(true)
	}
	return err
}

// StoresProbes reports whether each call of TryToWrite leaves a version in a versioned bucket. m may be nil.
func (m *Markers) StoresProbes() bool { return m != nil && m.acceptedProbe.Load() }
