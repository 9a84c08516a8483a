package meta

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Standing is a project's usage together with its quota.
type Standing struct {
	Project string
	// Quota is nil if there is none. Inherited is true if it is the default quota (EachProject).
	Quota     *metav1.Quota
	Inherited bool
	// Used, Held (in the trash) and Unnamed (uploaded but unreferenced) are in bytes, as in metav1.Meter.
	Used, Held, Unnamed, Tags int64
	// Stored is the total bytes of the project's repositories, in which a shared layer counts once for each. It is raised
	// to at least Used plus Held, because that total omits the trash of deleted repositories.
	Stored int64
	// Counting is true while Used is still being computed after an upgrade. No quota is enforced until then.
	Counting bool
	// resetIn is the time until Unnamed is reset, in nanoseconds.
	resetIn int64
	// trashLimit replaces Quota.held, which a freeze raises.
	trashLimit int64
	// prune is the pattern for which a denial suggests `manifest prune`. It is empty below cluster version 10, because
	// Apply stores the text.
	prune string
}

func (r *rows) standing(project string, system *metav1.System, clock int64) Standing {
	m, use := r.meterAt(project, system, clock), r.usage(project)
	s := Standing{
		Project: project, Quota: r.quota(project), Used: m.GetUsed(), Held: m.GetHeld(), Unnamed: m.GetUnnamed(), Tags: use.GetTags(),
		Stored:   max(use.GetBytes(), m.GetUsed()+m.GetHeld()),
		Counting: system.GetVersion() < version6 || len(system.GetUnmetered()) > 0,
		resetIn:  m.GetUnnamedSince() + system.GetSettings().GetGrace() - clock,
	}
	if system.GetVersion() >= version10 {
		s.prune = "'" + project + "/**'"
	}
	s.trashLimit = r.trashLimit(project, s.Quota, system, clock)
	s.Inherited = s.Quota != nil && !r.has(nameKey(nil, rangeQuota, project))
	return s
}

// forRepository returns s for a push to a repository of the project.
func (s Standing) forRepository(repository string) Standing {
	if s.prune != "" && !strings.Contains(repository, "/") { // the project's pattern does not match such a name
		s.prune = repository
	}
	return s
}

func (s Standing) unreferencedLimit() int64 {
	return cmp.Or(s.Quota.GetUnnamed(), 2*s.Quota.GetBytes())
}

func (s Standing) exceeds(used, requested, limit int64) bool {
	return !s.Counting && limit > 0 && requested > 0 && requested > limit-used
}

func (s Standing) quotaError(format string, args ...any) *Error {
	return Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_PROJECT, "quota of project %s: %s", s.Project, fmt.Sprintf(format, args...))
}

// admit checks whether the quota allows additional bytes and tags.
func (s Standing) admit(size, tags int64) error {
	if limit := s.Quota.GetBytes(); s.exceeds(s.Used, size, limit) {
		return s.quotaError("%s used, %s requested, the limit is %s. %s",
			units.Bytes(s.Used), units.Bytes(size), units.Bytes(limit), s.spaceAdvice())
	}
	if limit := s.Quota.GetTags(); s.exceeds(s.Tags, tags, limit) {
		return s.quotaError("%d tags used, %d requested, the limit is %d. "+
			"Delete tags with `pontoon tag delete REPOSITORY:TAG` or `pontoon retention run`", s.Tags, tags, limit)
	}
	return nil
}

// spaceAdvice returns the text that explains how to free used bytes.
func (s Standing) spaceAdvice() string {
	if s.prune == "" {
		return "Deleting a tag keeps its image: " +
			"free it with `pontoon manifest delete REPOSITORY@DIGEST --permanent`; `pontoon tag history REPOSITORY:TAG` shows the digest"
	}
	return "An image still counts after its tag is moved or deleted. " +
		"To free such images, have an admin of the project run `pontoon manifest prune " + s.prune +
		"`. If that is not enough, delete images that have tags or were pulled recently"
}

// checkTrashLimit rejects new bytes if the trash exceeds its limit and holds only deleted or frozen images, which are not evicted.
func (s Standing) checkTrashLimit(r *rows, size int64) error {
	if !s.exceeds(0, s.Held, s.trashLimit) || r.hasPrefix(nameKey(nil, rangeMoved, s.Project)) || r.hasPendingCleanup() {
		return nil
	}
	advice := "A project admin can run `pontoon trash empty --project " + s.Project + "`"
	if s.trashLimit != s.Quota.GetHeld() {
		advice += " once the freeze has ended. Until then, raise the limit"
	}
	return s.quotaError("the trash holds %s, and its limit is %s (%s used, %s requested). %s",
		units.Bytes(s.Held), units.Bytes(s.trashLimit), units.Bytes(s.Used), units.Bytes(size), advice)
}

// admitUpload checks whether an upload may grow by more bytes, to a total of size. A blob that the project already uses
// does not count toward the byte limit.
func (s Standing) admitUpload(r *rows, d Digest, size, more int64) error {
	if s.Quota == nil {
		return nil
	}
	if r.shareOf(s.Project, d).GetReferences() == 0 {
		if err := cmp.Or(s.admit(size, 0), s.checkTrashLimit(r, size)); err != nil {
			return err
		}
	}
	if limit := s.unreferencedLimit(); s.exceeds(s.Unnamed, more, limit) {
		e := s.quotaError("%s of uploaded blobs are not referenced by a manifest, %s requested, the limit is %s. "+
			"They count until their manifests are pushed, for at most %s; "+
			"an admin can raise the limit with `pontoon quota update %s --unreferenced SIZE`",
			units.Bytes(s.Unnamed), units.Bytes(more), units.Bytes(limit), units.Duration(s.resetIn), s.Project)
		e.Names = []string{unreferencedLimitName}
		return e
	}
	return nil
}

const unreferencedLimitName = "unnamed"

// Forgivable reports whether a quota rejection should be followed by ConfirmContent.refused, which refunds the uploaded
// layers. It is false for a rejection by the limit on unreferenced bytes, which the refund would defeat.
func (s Standing) Forgivable(rejection error) bool {
	var e *Error
	return s.Unnamed > 0 && errors.As(rejection, &e) && !slices.Contains(e.Names, unreferencedLimitName)
}

// Warning returns a warning about the limit that is closest to being reached, from 75% on and more urgently from 85%.
// Otherwise it returns "".
func (s Standing) Warning() string {
	var highest float64
	var usage string
	consider := func(used, limit int64, text string) {
		if limit > 0 && float64(used)/float64(limit) > highest {
			highest, usage = float64(used)/float64(limit), text
		}
	}
	consider(s.Used, s.Quota.GetBytes(), units.Bytes(s.Used)+" of "+units.Bytes(s.Quota.GetBytes()))
	consider(s.Held, s.Quota.GetHeld(), units.Bytes(s.Held)+" of "+units.Bytes(s.Quota.GetHeld())+" in the trash")
	consider(s.Tags, s.Quota.GetTags(), fmt.Sprintf("%d of %d tags", s.Tags, s.Quota.GetTags()))
	switch {
	case highest >= 1:
		return fmt.Sprintf("project %s has reached its quota: %s", s.Project, usage)
	case highest >= 0.85:
		return fmt.Sprintf("project %s is nearly full, at 85 %% of its quota or more: %s", s.Project, usage)
	case highest >= 0.75:
		return fmt.Sprintf("project %s is at 75 %% of its quota or more: %s", s.Project, usage)
	}
	return ""
}

// Quotas reads the usage and quotas of projects. It is valid until its View is closed.
type Quotas struct{ v *View }

// Quotas returns the quotas of the view.
func (v *View) Quotas() Quotas { return Quotas{v} }

// Of returns the usage and quota of a project, whether or not it exists.
func (q Quotas) Of(project string) (Standing, error) {
	s := q.v.standing(project, q.v.system, q.v.ClusterTime())
	return s, q.v.err
}

// List returns at most n projects that have repositories, trash or a quota, sorted by name, starting after the given one.
func (q Quotas) List(after string, n int) (out []Standing, more bool, err error) {
	names, more := q.Names(after, n)
	for _, name := range names {
		out = append(out, q.v.standing(name, q.v.system, q.v.ClusterTime()))
	}
	return out, more, q.v.err
}

// Names is like List, but returns only the names. It leaves a store error to View.Err.
func (q Quotas) Names(after string, n int) (names []string, more bool) {
	for _, r := range []byte{rangeUsage, rangeMeter, rangeQuota} {
		page, _, _ := list(&q.v.rows, prefixKey(nil, r), afterName(prefixKey(nil, r), after), n+1, func(rest, _ []byte) (string, bool) {
			name, _ := cutName(rest)
			return name, true
		})
		names = append(names, page...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(n, len(names))], len(names) > n
}

// AdmitUpload runs Apply's quota check for an upload before its data is received: the upload grows by more bytes, to a
// total of size. d is empty if the digest is unknown. The error is KIND_QUOTA.
func (q Quotas) AdmitUpload(repository string, d Digest, size, more int64) error {
	s, _ := q.Of(ProjectOf(repository))
	err := s.forRepository(repository).admitUpload(&q.v.rows, d, size, more)
	return cmp.Or(q.v.err, err)
}
