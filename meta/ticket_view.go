package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxExposureItems limits the images and the packages of an Exposure.
const maxExposureItems = 10

// Tickets reads tickets, and the scan results that need them. It checks no permissions, and is valid until its View is closed.
type Tickets struct{ v *View }

// Tickets returns the tickets of the view.
func (v *View) Tickets() Tickets { return Tickets{v} }

// Supported returns KIND_UNSUPPORTED until the cluster version supports tickets.
func (t Tickets) Supported() error { return needsVersion(version10, t.v.system) }

// Attempts returns the number of attempts to create an issue in the last hour of cluster time.
func (t Tickets) Attempts() (int, error) { return len(t.v.ticketAttempts(t.v.ClusterTime())), t.v.err }

// Reverted returns a moment at or after the last restore or recovery, or nil if there was none. The history that was lost then may
// have changed the issues of older tickets.
func (t Tickets) Reverted() (*metav1.Stamp, error) {
	if t.v.system.GetIncarnation() <= 1 {
		return nil, t.v.err
	}
	return t.v.retentionState().GetPullsLost(), t.v.err
}

// In returns the tickets of a repository, which may have been deleted.
func (t Tickets) In(repository string) (all []*metav1.Ticket, err error) {
	all = allRows[metav1.Ticket](&t.v.rows, nameKey(nil, rangeTicket, repository))
	return all, t.v.err
}

// Each calls fn for every ticket.
func (t Tickets) Each(fn func(*metav1.Ticket)) error {
	t.v.scan(prefixKey(nil, rangeTicket), nil, func(k, value []byte) bool {
		if row := (&metav1.Ticket{}); t.v.decode(k, value, row) {
			fn(row)
		}
		return t.v.err == nil
	})
	return t.v.err
}

// NextRepository returns the first name after the given one that has a manifest or a ticket, or "" if there is none.
func (t Tickets) NextRepository(after string) (next string, err error) {
	for _, r := range []byte{rangeManifest, rangeTicket} {
		if key := t.v.first(prefixEnd(nameKey(nil, r, after)), prefixEnd(prefixKey(nil, r))); key != nil {
			if name, _ := cutName(key[1:]); next == "" || name < next {
				next = name
			}
		}
	}
	return next, t.v.err
}

// Exposure is a vulnerability in the tagged images of a repository.
type Exposure struct {
	// ID is the vulnerability's ID without a title, as a scanner spells it. Severity is the highest that is reported.
	ID       string
	Severity metav1.Severity
	// Packages and Images hold up to ten of the affected packages, and of the references of the affected images.
	Packages []*metav1.Finding
	Images   []string
}

// Exposures returns the vulnerabilities of at least a severity in the used images of a repository, by Ticket.vulnerability.
// It omits those that a trusted VEX statement suppresses, or that are exempted at the wall time now. complete is false if
// there may be others, because an image in use is not scanned or the repository is being restored. rest is called before
// each manifest, and its error ends the call.
func (t Tickets) Exposures(
	repository string, severity metav1.Severity, now int64, rest func() error,
) (all map[string]*Exposure, complete bool, err error) {
	v, prefix := t.v, nameKey(nil, rangeManifest, repository)
	if v.repository(repository).GetDeleting() {
		return nil, !v.Restoring(repository), v.err
	}
	// The rows of images must not evict the rows that pulls need. Only exemptions, which are read repeatedly, use the cache.
	cached := v.cache
	v.cache = nil
	isExempt := func(d Digest, f *metav1.Finding) bool {
		v.cache = cached
		exemption, _ := v.Exemption(repository, d, d, f, now) // the error is kept in v.err
		v.cache = nil
		return exemption != nil
	}
	s := imageSearch{Browser: Browser{v: v}, filter: findingFilter{severity: severity}}
	all, complete = map[string]*Exposure{}, !v.Restoring(repository)
	v.scan(prefix, nil, func(k, _ []byte) bool {
		if err = rest(); err != nil {
			return false
		}
		d, _ := cutDigest(k[len(prefix):])
		reference := v.referenceInUse(repository, d)
		if reference == "" {
			return true
		}
		complete = complete && !s.isUnscanned(repository, d)
		for _, scanner := range s.scannersOf(repository) {
			for _, f := range s.matching(&FoundImage{Repository: repository, Digest: d}, scanner, 2*MaxFindings) {
				if !isExempt(d, f) {
					addExposure(all, reference, f)
				}
			}
		}
		return true
	})
	if err != nil {
		return nil, false, err
	}
	return all, complete, v.err
}

// pullKeepsInUse is how long an untagged image is in use after a pull.
const pullKeepsInUse = 7 * units.Day

// referenceInUse returns a reference to a manifest or to an index that contains it, if one of them has a tag other than its self tag, is
// pinned, or was recently pulled without having a tag. Otherwise it returns "".
func (v *View) referenceInUse(repository string, d Digest) string {
	lineage := walkRelatives(d, func(from Digest, n int) []Digest { return v.parents(repository, from, n) })
	var pulled pullStamp
	inUse := lineage.cut
	for _, relative := range lineage.all {
		for _, tag := range v.tagsOf(repository, relative, 2) {
			if !isSelfTag(tag, relative) {
				return repository + ":" + tag
			}
		}
		pinned, _ := v.HasPin(repository, relative) // the error is kept in rows.err
		inUse = inUse || pinned
		pulled.add(v.pulls(repository, relative))
	}
	hadTagAtPull := func(relative Digest) bool {
		values := v.formerTags(v.life(repository), relative)
		return slices.ContainsFunc(values, func(value Value) bool { return value.GetEnded().GetIndex() > pulled.index })
	}
	isRecent := pulled.index > 0 && v.now()-pulled.time < pullKeepsInUse
	if inUse || (isRecent && !slices.ContainsFunc(lineage.all, hadTagAtPull)) {
		return repository + "@" + d.String()
	}
	return ""
}

// taggedReference returns a tag of a manifest or of an index that contains it, with the repository. It returns "" if there is no
// such tag, and the reference by digest if the manifest is in too many indexes to tell.
func (r *rows) taggedReference(repository string, d Digest) string {
	lineage := walkRelatives(d, func(from Digest, n int) []Digest { return r.parents(repository, from, n) })
	for _, relative := range lineage.all {
		if tags := r.tagsOf(repository, relative, 1); len(tags) > 0 {
			return repository + ":" + tags[0]
		}
	}
	if lineage.cut {
		return repository + "@" + d.String()
	}
	return ""
}

func exposureID(findingID string) string { return cmp.Or(stripTitle(findingID), findingID) }

func addExposure(all map[string]*Exposure, image string, f *metav1.Finding) {
	id := exposureID(f.GetId())
	e := all[strings.ToUpper(id)]
	if e == nil {
		e = &Exposure{ID: id}
		all[strings.ToUpper(id)] = e
	}
	e.Severity = max(e.Severity, f.GetSeverity())
	if len(e.Images) < maxExposureItems && !slices.Contains(e.Images, image) {
		e.Images = append(e.Images, image)
	}
	isListed := func(p *metav1.Finding) bool {
		return p.GetPackage() == f.GetPackage() && p.GetVersion() == f.GetVersion()
	}
	if len(e.Packages) < maxExposureItems && !slices.ContainsFunc(e.Packages, isListed) {
		e.Packages = append(e.Packages, f)
	}
}
