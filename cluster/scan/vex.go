package scan

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxVEX bounds a document that is read, in bytes, and maxEffort what it may take to hold it against the findings, in bytes
	// that are compared. Beyond either it is reported as not read.
	maxVEX, maxEffort = 1 << 20, 64 << 20
	// digestEffort is that of looking for one digest in a name.
	digestEffort = 128
)

// weigh puts a document's statements into latest, where they outweigh what is there: a trusted one outweighs others, and then the
// latest. The pusher of an image chooses both its findings and its statements, so the product of the two is bounded first.
func (d *document) weigh(all []statement, byID map[string][]*metav1.Finding, latest map[*metav1.Finding]statement) error {
	var effort int64
	for _, s := range all {
		each := int64(digestEffort + effortOf(s.Products, len(d.subjects)) + effortOf(s.Subcomponents, len(d.subjects)))
		for _, id := range s.Vulnerability {
			if effort += each * int64(len(byID[strings.ToUpper(id)])); effort > maxEffort {
				return errors.New("it has too many statements and products for the vulnerabilities of this image")
			}
		}
	}
	for _, s := range all {
		s.from = d
		for _, id := range s.Vulnerability {
			for _, f := range byID[strings.ToUpper(id)] {
				if last, is := latest[f]; s.isAbout(f) && (!is || s.outweighs(last)) {
					latest[f] = statement{Status: s.Status, Justification: s.Justification, Timestamp: s.Timestamp, from: d}
				}
			}
		}
	}
	if len(latest) > meta.MaxStatements {
		return fmt.Errorf("the statements apply to more than %d vulnerabilities", meta.MaxStatements)
	}
	return nil
}

func (s statement) outweighs(other statement) bool {
	if s.from.honoured != other.from.honoured {
		return s.from.honoured
	}
	return !s.Timestamp.Before(other.Timestamp.Time)
}

func effortOf(all []component, subjects int) (effort int) {
	for _, c := range all {
		effort += (len(c.id)+digestEffort)*max(subjects, 1) + effortOf(c.parts, 1)
	}
	return effort
}

// body reads a VEX document. The error is fit for a report. A failure that may pass has the job retried.
func (l *lane) body(ctx context.Context, j workItem, d *document) ([]byte, error) {
	digest, err := meta.ParseDigest(d.layer.Digest.String())
	switch {
	case err != nil:
		return nil, errors.New("its layer has an invalid digest")
	case d.layer.Size > maxVEX:
		return nil, fmt.Errorf("it is larger than %d MiB", maxVEX>>20)
	}
	body, err := l.blob(ctx, d.repository, digest, maxVEX)
	if err == nil && body == nil && l.Cache != nil {
		fetching, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		if err = l.Cache.FetchLayers(fetching, d.repository, meta.Digest(d.GetManifest())); err == nil {
			body, err = l.blob(ctx, d.repository, digest, maxVEX)
		}
	}
	switch {
	case err != nil: // it may name the store, which is not for all who read reports
		l.Log.Warn("failed to read the layer of a VEX document; retrying", "repository", d.repository, "digest", digest.String(), "error", err)
		l.queue.Schedule(j, time.Now().Add(firstRetry))
		return nil, errors.New("the registry could not read its layer")
	case body == nil:
		return nil, fmt.Errorf("its layer is not in the repository, or is larger than %d MiB", maxVEX>>20)
	}
	return body, nil
}

// blob answers nil for one that is absent or has more than limit bytes.
func (l *lane) blob(ctx context.Context, repository string, digest meta.Digest, limit int64) (body []byte, err error) {
	var blob *metav1.Blob
	err = l.view(ctx, func(v *meta.View) (err error) {
		blob, err = v.Blob(repository, digest)
		return err
	})
	if err != nil || blob.GetSize() > limit {
		return nil, unlessGone(err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	in, err := l.Open(ctx, blob, 0)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	if body, err = io.ReadAll(io.LimitReader(in, limit)); err != nil {
		return nil, err
	}
	if strings.HasPrefix(digest.String(), "sha256:") && fmt.Sprintf("sha256:%x", sha256.Sum256(body)) != digest.String() {
		return nil, fmt.Errorf("the content in the store does not match %s", digest)
	}
	return body, nil
}

// statement is one of https://github.com/openvex/spec, version 0.0.1 or 0.2.0.
type statement struct {
	Vulnerability         names
	Products              []component
	Subcomponents         []component // before 0.2.0
	Status, Justification string
	Timestamp             timestamp
	from                  *document
}

func (s statement) whole() bool { return len(s.Vulnerability) > 0 }

// names are a vulnerability's own and its aliases.
type names []string

func (n *names) UnmarshalJSON(raw []byte) error {
	var v struct {
		Name    string
		Aliases []string
	}
	if json.Unmarshal(raw, &v.Name) != nil {
		if err := json.Unmarshal(raw, &v); err != nil {
			return err
		}
	}
	all := append(v.Aliases, v.Name)
	slices.Sort(all)
	*n = slices.Compact(all)
	return nil
}

// component is a product or a part of one.
type component struct {
	id    string
	parts []component
}

func (c *component) UnmarshalJSON(raw []byte) error {
	if json.Unmarshal(raw, &c.id) == nil {
		return nil
	}
	type identified struct {
		ID          string `json:"@id"`
		Identifiers struct{ Purl string }
	}
	id := func(i identified) string {
		if i.Identifiers.Purl != "" {
			return i.Identifiers.Purl
		}
		return i.ID
	}
	var v struct {
		identified
		Subcomponents []identified
	}
	err := json.Unmarshal(raw, &v)
	c.id = id(v.identified)
	for _, part := range v.Subcomponents {
		c.parts = append(c.parts, component{id: id(part)})
	}
	return err
}

// says is empty for a statement that takes nothing back. It has only the specification's words.
func (s statement) says() string {
	known := []string{
		"component_not_present", "vulnerable_code_not_present", "vulnerable_code_not_in_execute_path",
		"vulnerable_code_cannot_be_controlled_by_adversary", "inline_mitigations_already_exist",
	}
	switch {
	case s.Status == "not_affected" && slices.Contains(known, s.Justification):
		return s.Status + ": " + s.Justification
	case s.Status == "not_affected", s.Status == "fixed":
		return s.Status
	}
	return ""
}

// isAbout says whether a statement means the package of a finding in the image that it is attached to. One without products
// means that image.
func (s statement) isAbout(f *metav1.Finding) bool {
	among := func(parts []component) bool {
		return len(parts) == 0 || slices.ContainsFunc(parts, func(c component) bool { return c.isPackage(f) })
	}
	return among(s.Subcomponents) && (len(s.Products) == 0 || slices.ContainsFunc(s.Products, func(p component) bool {
		return (p.isImage(s.from.subjects) || p.isPackage(f)) && among(p.parts)
	}))
}

// isImage is true of a name of an image without a digest, and of any name with one of these.
func (c component) isImage(subjects []meta.Digest) bool {
	id, _ := url.PathUnescape(c.id) // what cannot be read names nothing
	if strings.Contains(id, "sha256:") || strings.Contains(id, "sha512:") {
		return slices.ContainsFunc(subjects, func(d meta.Digest) bool { return strings.Contains(id, d.String()) })
	}
	return strings.HasPrefix(id, "pkg:oci/") || strings.HasPrefix(id, "pkg:docker/")
}

// isPackage reads a package URL: pkg:TYPE/NAMESPACE/NAME@VERSION?QUALIFIERS#PATH. Scanners leave out the namespace of a
// system's packages, and join that of Maven's with a colon.
func (c component) isPackage(f *metav1.Finding) bool {
	rest, ok := strings.CutPrefix(c.id, "pkg:")
	rest, _, _ = strings.Cut(strings.ReplaceAll(rest, "#", "?"), "?")
	kind, path, _ := strings.Cut(rest, "/")
	version := ""
	if at := strings.LastIndexByte(path, '@'); at > 0 {
		path, version = path[:at], path[at+1:]
	}
	if slices.Contains([]string{"deb", "rpm", "apk", "alpm"}, kind) {
		path = path[strings.LastIndexByte(path, '/')+1:]
	}
	path, _ = url.PathUnescape(path) // as above
	installed, unreadable := url.PathUnescape(version)
	return ok && unreadable == nil && path != "" && strings.EqualFold(path, strings.ReplaceAll(f.GetPackage(), ":", "/")) &&
		(version == "" || strings.TrimPrefix(installed, "v") == strings.TrimPrefix(f.GetVersion(), "v"))
}

// vouched has jobs by the manifests of their VEX documents. Beyond its bound a deletion is noticed by the next sweep. Safe for
// concurrent use.
type vouched struct {
	mu   sync.Mutex // guards jobs
	jobs map[meta.Digest][]workItem
}

func (v *vouched) add(manifest meta.Digest, j workItem) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.jobs == nil {
		v.jobs = map[meta.Digest][]workItem{}
	}
	if jobs := v.jobs[manifest]; len(v.jobs) < maxQueue && len(jobs) < maxAround && !slices.Contains(jobs, j) {
		v.jobs[manifest] = append(jobs, j)
	}
}

func (v *vouched) take(manifest meta.Digest) []workItem {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer delete(v.jobs, manifest)
	return v.jobs[manifest]
}
