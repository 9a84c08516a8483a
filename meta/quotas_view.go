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

// Standing is how a project stands to its quota.
type Standing struct {
	Project string
	// Quota is nil where there is none. Inherited says that it is that of EachProject.
	Quota     *metav1.Quota
	Inherited bool
	// Used, Held and Unnamed are bytes, as in metav1.Meter.
	Used, Held, Unnamed, Tags int64
	// Stored is the sum of its repositories, in which a shared layer counts for each. It is at least Used and Held: a
	// repository that was removed is in no sum, but its trash is stored.
	Stored int64
	// Counting says that Used is still being summed up after an upgrade. So long nothing is refused.
	Counting bool
	// rest is in how many nanoseconds Unnamed begins anew.
	rest int64
	// prune is the pattern for which a denial suggests `manifest prune`. It is empty below version 10, because Apply stores the text.
	prune string
}

func (r *rows) standing(project string, system *metav1.System, clock int64) Standing {
	m, use := r.meterAt(project, system, clock), r.usage(project)
	s := Standing{
		Project: project, Quota: r.quota(project), Used: m.GetUsed(), Held: m.GetHeld(), Unnamed: m.GetUnnamed(), Tags: use.GetTags(),
		Stored:   max(use.GetBytes(), m.GetUsed()+m.GetHeld()),
		Counting: system.GetVersion() < versionOfHistory || len(system.GetUnmetered()) > 0,
		rest:     m.GetUnnamedSince() + system.GetSettings().GetGrace() - clock,
	}
	if system.GetVersion() >= versionOfSafeguards {
		s.prune = "'" + project + "/**'"
	}
	s.Inherited = s.Quota != nil && !r.has(nameKey(nil, rangeQuota, project))
	return s
}

// in returns s for a push to a repository of the project.
func (s Standing) in(repository string) Standing {
	if s.prune != "" && !strings.Contains(repository, "/") { // the project's pattern does not match such a name
		s.prune = repository
	}
	return s
}

func (s Standing) unnamedLimit() int64 { return cmp.Or(s.Quota.GetUnnamed(), 2*s.Quota.GetBytes()) }

func (s Standing) exceeds(has, asked, limit int64) bool {
	return !s.Counting && limit > 0 && asked > 0 && asked > limit-has
}

func (s Standing) refuse(format string, args ...any) *Error {
	return Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_PROJECT, "quota of project %s: %s", s.Project, fmt.Sprintf(format, args...))
}

// admit judges more bytes and tags.
func (s Standing) admit(size, tags int64) error {
	if limit := s.Quota.GetBytes(); s.exceeds(s.Used, size, limit) {
		return s.refuse("%s used, %s requested, the limit is %s. %s", units.Bytes(s.Used), units.Bytes(size), units.Bytes(limit), s.spaceAdvice())
	}
	if limit := s.Quota.GetTags(); s.exceeds(s.Tags, tags, limit) {
		return s.refuse("%d tags used, %d requested, the limit is %d. Delete tags with `pontoon tag delete REPOSITORY:TAG` or `pontoon retention run`", s.Tags, tags, limit)
	}
	return nil
}

// spaceAdvice returns the text that explains how to free used bytes.
func (s Standing) spaceAdvice() string {
	if s.prune == "" {
		return "Deleting a tag keeps its image: " +
			"free it with `pontoon manifest delete REPOSITORY@DIGEST --permanent`; `pontoon tag history REPOSITORY:TAG` shows the digest"
	}
	return "An image still counts after its tag is moved or deleted. To free such images, have an admin of the project run `pontoon manifest prune " + s.prune +
		"`. If that is not enough, delete images that have tags or were pulled recently"
}

// admitBesideTrash refuses new bytes once deleted images alone are more than may be held.
func (s Standing) admitBesideTrash(r *rows, size int64) error {
	if !s.exceeds(0, s.Held, s.Quota.GetHeld()) || r.any(nameKey(nil, rangeMoved, s.Project)) || r.unfinished() {
		return nil
	}
	return s.refuse("the trash holds %s, and its limit is %s (%s used, %s requested). A project admin can run `pontoon trash empty --project %s`",
		units.Bytes(s.Held), units.Bytes(s.Quota.GetHeld()), units.Bytes(s.Used), units.Bytes(size), s.Project)
}

// admitUpload judges an upload that has size with more bytes. A blob that the project uses costs it nothing.
func (s Standing) admitUpload(r *rows, d Digest, size, more int64) error {
	if s.Quota == nil {
		return nil
	}
	if r.shareOf(s.Project, d).GetReferences() == 0 {
		if err := cmp.Or(s.admit(size, 0), s.admitBesideTrash(r, size)); err != nil {
			return err
		}
	}
	if limit := s.unnamedLimit(); s.exceeds(s.Unnamed, more, limit) {
		e := s.refuse("%s of uploaded blobs are not referenced by a manifest, %s requested, the limit is %s. They count until their manifests are pushed, for at most %s; "+
			"an admin can raise the limit with `pontoon quota update %s --unreferenced SIZE`", units.Bytes(s.Unnamed), units.Bytes(more), units.Bytes(limit), units.Duration(s.rest), s.Project)
		e.Names = []string{limitOfUnnamed}
		return e
	}
	return nil
}

const limitOfUnnamed = "unnamed"

// Forgivable says whether ConfirmContent.refused is to follow a refusal by the quota. It does not for the limit that it would lift.
func (s Standing) Forgivable(refusal error) bool {
	var e *Error
	return s.Unnamed > 0 && errors.As(refusal, &e) && !slices.Contains(e.Names, limitOfUnnamed)
}

// Warning tells of the fullest limit, from 75 % of it on and more urgently from 85 %; else it is empty.
func (s Standing) Warning() string {
	var most float64
	var what string
	weigh := func(has, limit int64, text string) {
		if limit > 0 && float64(has)/float64(limit) > most {
			most, what = float64(has)/float64(limit), text
		}
	}
	weigh(s.Used, s.Quota.GetBytes(), units.Bytes(s.Used)+" of "+units.Bytes(s.Quota.GetBytes()))
	weigh(s.Held, s.Quota.GetHeld(), units.Bytes(s.Held)+" of "+units.Bytes(s.Quota.GetHeld())+" in the trash")
	weigh(s.Tags, s.Quota.GetTags(), fmt.Sprintf("%d of %d tags", s.Tags, s.Quota.GetTags()))
	switch {
	case most >= 1:
		return fmt.Sprintf("project %s has reached its quota: %s", s.Project, what)
	case most >= 0.85:
		return fmt.Sprintf("project %s is nearly full, at 85 %% of its quota or more: %s", s.Project, what)
	case most >= 0.75:
		return fmt.Sprintf("project %s is at 75 %% of its quota or more: %s", s.Project, what)
	}
	return ""
}

// Quotas answers how projects stand. It is valid as long as its View.
type Quotas struct{ v *View }

// Quotas is the view's.
func (v *View) Quotas() Quotas { return Quotas{v} }

// Of answers one project, whether or not it exists.
func (q Quotas) Of(project string) (Standing, error) {
	s := q.v.standing(project, q.v.system, q.v.ClusterTime())
	return s, q.v.err
}

// List answers at most n projects above after that have repositories, trash or a quota, in order.
func (q Quotas) List(after string, n int) (out []Standing, more bool, err error) {
	var names []string
	for _, r := range []byte{rangeUsage, rangeMeter, rangeQuota} {
		some, _, _ := list(&q.v.rows, oneRow(nil, r), afterName(oneRow(nil, r), after), n+1, func(rest, _ []byte) (string, bool) {
			name, _ := cutName(rest)
			return name, true
		})
		names = append(names, some...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	for _, name := range names[:min(n, len(names))] {
		out = append(out, q.v.standing(name, q.v.system, q.v.ClusterTime()))
	}
	return out, len(names) > n, q.v.err
}

// AdmitUpload is Apply's judgement of an upload before its bytes come: with more bytes it will have size. d is empty if the
// digest is not known. The refusal is KIND_QUOTA.
func (q Quotas) AdmitUpload(repository string, d Digest, size, more int64) error {
	s, _ := q.Of(ProjectOf(repository))
	err := s.in(repository).admitUpload(&q.v.rows, d, size, more)
	return cmp.Or(q.v.err, err)
}
