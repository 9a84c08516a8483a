package scan

import (
	"context"
	"crypto/sha256"
	"encoding/json"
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
	// that are compared. Beyond either it is only listed.
	maxVEX, maxEffort = 1 << 20, 64 << 20
	// digestEffort is that of looking for one digest in a name.
	digestEffort = 128
)

// annotate answers the documents of an image, and writes into its findings what their OpenVEX statements say (S5). Of several
// about one finding an honoured one counts before others, and then the latest.
func (l *lane) annotate(ctx context.Context, j job, findings []*metav1.Finding) ([]*metav1.Document, error) {
	var found []document
	if err := l.view(ctx, func(v *meta.View) (err error) {
		found, err = l.documents(v, j)
		return err
	}); err != nil {
		return nil, err
	}
	byID := map[string][]*metav1.Finding{}
	for _, f := range findings {
		id := strings.ToUpper(f.GetId())
		f.Vex, f.VexHonoured, byID[id] = "", false, append(byID[id], f)
	}
	latest := map[*metav1.Finding]statement{}
	for _, d := range found {
		if d.GetFormat() != "openvex" || len(findings) == 0 {
			continue
		}
		l.vouched.add(meta.Digest(d.GetManifest()), j)
		body, err := l.body(ctx, d)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err != nil {
			l.Log.Warn("a VEX document cannot be read, and counts for nothing until it can", "repository", d.repository, "error", err)
			l.queue.postpone(j, time.Now().Add(firstRetry))
		}
		d.weigh(statementsIn(body), byID, latest)
	}
	for f, s := range latest {
		if s.says() != "" {
			f.Vex, f.VexHonoured = s.says(), s.from.honoured
		}
	}
	return rowsOf(found), nil
}

// weigh puts a document's statements into latest, where they outweigh what is there. The pusher of an image chooses both its
// findings and its statements, so the product of the two is bounded first.
func (d *document) weigh(all []statement, byID map[string][]*metav1.Finding, latest map[*metav1.Finding]statement) {
	var effort int64
	for _, s := range all {
		each := int64(digestEffort + effortOf(s.Products, len(d.subjects)) + effortOf(s.Subcomponents, len(d.subjects)))
		for _, id := range s.Vulnerability {
			if effort += each * int64(len(byID[strings.ToUpper(id)])); effort > maxEffort {
				return
			}
		}
	}
	for _, s := range all {
		s.from = d
		for _, id := range s.Vulnerability {
			for _, f := range byID[strings.ToUpper(id)] {
				if last, is := latest[f]; s.isAbout(f) && (!is || d.honoured == last.from.honoured && !s.Timestamp.Before(last.Timestamp)) {
					latest[f] = statement{Status: s.Status, Justification: s.Justification, Timestamp: s.Timestamp, from: d}
				}
			}
		}
	}
}

func effortOf(all []component, subjects int) (effort int) {
	for _, c := range all {
		effort += (len(c.id)+digestEffort)*max(subjects, 1) + effortOf(c.parts, 1)
	}
	return effort
}

// body answers nil for a document that is absent or too large.
func (l *lane) body(ctx context.Context, d document) ([]byte, error) {
	if digest, invalid := meta.ParseDigest(d.layer.Digest.String()); invalid == nil {
		return l.blob(ctx, d.repository, digest, maxVEX)
	}
	return nil, nil // manifestOf takes what the door would not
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
		return nil, fmt.Errorf("the store has other bytes for %s", digest)
	}
	return body, nil
}

// statement is one of https://github.com/openvex/spec, version 0.0.1 or 0.2.0.
type statement struct {
	Vulnerability         names
	Products              []component
	Subcomponents         []component // before 0.2.0
	Status, Justification string
	Timestamp             time.Time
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

// statementsIn opens a Sigstore bundle, a DSSE envelope and an in-toto statement, as far as there are such. What cannot be
// read has none.
func statementsIn(body []byte) []statement {
	for range 4 {
		var v struct {
			DSSEEnvelope, Predicate json.RawMessage
			Payload                 []byte
			Timestamp               time.Time
			Statements              many[statement]
		}
		switch err := decode(body, &v); {
		case err != nil:
			return nil
		case v.DSSEEnvelope != nil:
			body = v.DSSEEnvelope
		case v.Payload != nil:
			body = v.Payload
		case v.Predicate != nil:
			body = v.Predicate
		default:
			for i, s := range v.Statements {
				if s.Timestamp.IsZero() {
					v.Statements[i].Timestamp = v.Timestamp
				}
			}
			return v.Statements
		}
	}
	return nil
}

// says is empty for a statement that takes nothing back. It has only the specification's words: the report is shown in other
// repositories too.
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
	jobs map[meta.Digest][]job
}

func (v *vouched) add(manifest meta.Digest, j job) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.jobs == nil {
		v.jobs = map[meta.Digest][]job{}
	}
	if jobs := v.jobs[manifest]; len(v.jobs) < maxQueue && len(jobs) < maxAround && !slices.Contains(jobs, j) {
		v.jobs[manifest] = append(jobs, j)
	}
}

func (v *vouched) take(manifest meta.Digest) []job {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer delete(v.jobs, manifest)
	return v.jobs[manifest]
}
