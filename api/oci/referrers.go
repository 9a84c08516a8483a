package oci

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	godigest "github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// referrerRows and referrerBytes limit the rows that are read at a time. Each row may have 64 KiB of annotations.
const referrerRows, referrerBytes = 64, 32 << 10

// maxIndex limits the size of a referrers response, like that of any manifest.
const maxIndex = meta.MaxManifest

// indexOverhead is the number of bytes reserved for the JSON around the descriptors.
const indexOverhead = 256

// referrerList collects one page of the referrers of the manifest subject.
type referrerList struct {
	*call
	subject meta.Digest
	// filter is the artifact type to match if filtered is true. It may be empty.
	filter   string
	filtered bool
	at       cursor
	items    []json.RawMessage
	size     int
	// full is true if further pages follow.
	full bool
	// rowsCost is the memory that is reserved for one batch of rows.
	rowsCost int
}

// listReferrers handles the referrers API (end-12). It never responds with 404, which clients take to mean that the API
// is unsupported. Manifests listed only under the legacy fallback tag come last.
func (c *call) listReferrers() error {
	subject, err := meta.ParseDigest(c.ref)
	if err != nil {
		return err
	}
	at, err := parseCursor(c.query.Get("next"))
	if err != nil {
		return err
	}
	l := &referrerList{
		call: c, subject: subject, filter: c.query.Get("artifactType"), filtered: c.query.Has("artifactType"),
		at: at, size: indexOverhead,
	}
	if l.at.phase == bySubject {
		if err := l.gatherBySubject(); err != nil {
			return err
		}
	}
	if l.at.phase == byTag && !l.full {
		if err := l.gatherByTag(); err != nil {
			return err
		}
	}
	if c.mayFetch() {
		if err := l.proxyReferrers(at); err != nil {
			return err
		}
	}
	return l.write()
}

// referrer holds the data for one descriptor.
type referrer struct {
	meta.ReferrerItem
	// blob locates a large manifest, whose annotations are only in its body.
	blob *metav1.Blob
}

// gatherBySubject fills the page with the manifests that have the subject.
func (l *referrerList) gatherBySubject() error {
	for {
		var more bool
		rows, err := l.readRows(func() (rows []referrer, err error) {
			rows, more, err = l.page()
			return rows, err
		})
		if err != nil {
			return err
		}
		for _, row := range rows {
			if l.filtered && row.ArtifactType != l.filter {
				more = false // the filter is empty, and rows without a type sort first
				break
			}
			if err := l.addRow(row); err != nil || l.full {
				return err
			}
			l.at.after = meta.ReferrerCursor{ArtifactType: row.ArtifactType, Digest: row.Digest}
		}
		if !more {
			l.at = cursor{phase: byTag}
			return nil
		}
	}
}

// readRows calls read, and reserves the memory of its rows. It drops large rows while it waits, and then reads them again.
func (l *referrerList) readRows(read func() ([]referrer, error)) ([]referrer, error) {
	rows, err := read()
	if err != nil {
		return nil, err
	}
	cost := 0
	for _, row := range rows {
		cost += annotationsCost(row.GetAnnotations())
	}
	if cost <= max(l.rowsCost, budget.Allowance) {
		return rows, nil
	}
	if err := l.reserve(cost - l.rowsCost); err != nil {
		return nil, err
	}
	l.rowsCost = cost
	return read()
}

func (l *referrerList) page() (rows []referrer, more bool, err error) {
	err = l.view(false, func(v *meta.View) error {
		items, m, err := v.ReferrersWithin(l.name, l.subject, l.filter, l.at.after, referrerRows, referrerBytes)
		more = m
		for _, item := range items {
			row := referrer{ReferrerItem: item}
			if item.GetLarge() && err == nil {
				row.blob, err = bodyLocation(v, item.Digest)
			}
			rows = append(rows, row)
		}
		return err
	})
	return rows, more, err
}

// bodyLocation returns the location of a large manifest, or nil if it is lost. A lost manifest is still listed.
func bodyLocation(v *meta.View, d meta.Digest) (*metav1.Blob, error) {
	b, err := v.BlobLocation(d)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil
	}
	return b, err
}

// addRow is like add for a stored referrer. It releases the memory for parsing the manifest.
func (l *referrerList) addRow(row referrer) error {
	before := l.memory.Size()
	item, err := l.describe(row)
	if err != nil {
		return err
	}
	parsing := l.memory.Size() - before
	err = l.add(item)
	l.memory.Resize(l.memory.Size() - parsing)
	return err
}

// describe returns a referrer's descriptor. It reads the annotations of a large manifest from the store.
func (l *referrerList) describe(row referrer) (json.RawMessage, error) {
	annotations := row.GetAnnotations()
	if row.blob != nil {
		body, err := storedBlob{l.call, row.Digest, row.blob}.readManifest()
		switch {
		case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
			// One lost manifest must not fail the list, so it is listed without annotations.
			return descriptor(row.GetMediaType(), row.Digest, row.GetSize(), row.ArtifactType, nil)
		case err != nil:
			return nil, err
		}
		if err := l.reserveForParsing(body); err != nil {
			return nil, err
		}
		facts, err := meta.ParseManifest(row.GetMediaType(), body)
		if err != nil {
			return nil, fmt.Errorf("read annotations of %s: %w", row.Digest, err)
		}
		annotations = facts.Annotations
	}
	return descriptor(row.GetMediaType(), row.Digest, row.GetSize(), row.ArtifactType, annotations)
}

func descriptor(
	mediaType string, d meta.Digest, size int64, artifactType string, annotations []*metav1.Annotation,
) (json.RawMessage, error) {
	out := ocispec.Descriptor{MediaType: mediaType, Digest: godigest.Digest(d.String()), Size: size, ArtifactType: artifactType}
	for _, a := range annotations {
		if out.Annotations == nil {
			out.Annotations = map[string]string{}
		}
		out.Annotations[a.GetKey()] = a.GetValue()
	}
	return json.Marshal(out)
}

// add appends an item, or sets l.full if the page is full. The first item always fits.
func (l *referrerList) add(item json.RawMessage) error {
	if len(l.items) > 0 && l.size+len(item)+1 > maxIndex {
		l.full = true
		return nil
	}
	l.items = append(l.items, item)
	l.size += len(item) + 1
	return l.reserve(encodingCost * len(item))
}

func (l *referrerList) write() error {
	if l.items == nil {
		l.items = []json.RawMessage{}
	}
	body, err := json.Marshal(struct {
		SchemaVersion int               `json:"schemaVersion"`
		MediaType     string            `json:"mediaType"`
		Manifests     []json.RawMessage `json:"manifests"`
	}{2, ocispec.MediaTypeImageIndex, l.items})
	if err != nil {
		return err
	}
	l.items = nil // only the body stays reserved while it is sent
	query := url.Values{}
	if l.filtered {
		l.w.Header().Set("OCI-Filters-Applied", "artifactType")
		query.Set("artifactType", l.filter)
	}
	if l.full {
		query.Set("next", l.at.encode())
		l.setNextLink("/v2/"+l.requestedName()+"/referrers/"+l.subject.String(), query)
	}
	return l.writeJSON(http.StatusOK, ocispec.MediaTypeImageIndex, body)
}

// fallbackTag returns the tag under which clients list the referrers of d in registries without the referrers API
// (section "Referrers Tag Schema").
func fallbackTag(d meta.Digest) string {
	algorithm, encoded, _ := strings.Cut(d.String(), ":")
	return algorithm[:min(len(algorithm), 32)] + "-" + encoded[:min(len(encoded), 64)]
}

// gatherByTag adds the manifests of this repository that the fallback index lists and that have no subject. Manifests
// with this subject are already listed, and those with another do not belong.
func (l *referrerList) gatherByTag() error {
	listed, err := l.fallbackIndex()
	if err != nil {
		return err
	}
	rest, _ := slices.BinarySearch(listed, l.at.after.Digest+"\x00")
	for rest < len(listed) {
		var read int
		rows, err := l.readRows(func() (rows []referrer, err error) {
			rows, read, err = l.listedRows(listed[rest:])
			return rows, err
		})
		if err != nil {
			return err
		}
		rest += read
		for _, row := range rows {
			if err := l.addRow(row); err != nil || l.full {
				return err
			}
			l.at.after.Digest = row.Digest
		}
	}
	return nil
}

// fallbackIndex returns the sorted, unique digests in the index under the fallback tag. It returns none if the tag is
// missing or is not an index.
func (l *referrerList) fallbackIndex() ([]meta.Digest, error) {
	info, err := l.lookupManifest(fallbackTag(l.subject), "", false)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil
	}
	if err != nil || info.digest == l.subject { // `cosign copy` gives this tag to the subject itself
		return nil, err
	}
	if info.blob != nil {
		if info.body, err = (storedBlob{l.call, info.digest, info.blob}).readManifest(); err != nil {
			return nil, notFoundAsUnavailable(err)
		}
	}
	if err := l.reserveForParsing(info.body); err != nil {
		return nil, err
	}
	facts, err := meta.ParseManifest(info.row.GetMediaType(), info.body)
	if err != nil {
		return nil, fmt.Errorf("read fallback index %s: %w", info.digest, err)
	}
	children := slices.Clone(facts.Children)
	slices.Sort(children)
	return slices.Compact(children), nil
}

// listedRows looks up one batch of the listed manifests, and returns those that belong on the page and the size of the batch. It
// skips manifests that are missing, as in a sparse index.
func (l *referrerList) listedRows(listed []meta.Digest) (rows []referrer, read int, err error) {
	err = l.view(false, func(v *meta.View) error {
		cost := 0
		for read < min(len(listed), referrerRows) && cost < referrerBytes {
			d := listed[read]
			read++
			m, err := v.Manifest(l.name, d)
			if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
				continue
			}
			if err != nil {
				return err
			}
			if len(m.GetSubject()) > 0 || (l.filtered && m.GetArtifactType() != l.filter) {
				continue
			}
			row := referrer{ReferrerItem: meta.ReferrerItem{ArtifactType: m.GetArtifactType(), Digest: d, Referrer: &metav1.Referrer{
				MediaType: m.GetMediaType(), Size: m.GetSize(), Annotations: m.GetAnnotations(), Large: m.GetLarge(),
			}}}
			if m.GetLarge() {
				if row.blob, err = bodyLocation(v, d); err != nil {
					return err
				}
			}
			rows = append(rows, row)
			cost += annotationsCost(row.GetAnnotations())
		}
		return nil
	})
	return rows, read, err
}
