package transfer

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxConfig limits how many bytes of an image's configuration are read.
	maxConfig = 4 << 20
	// maxPlatformsRead limits how many manifests of an index are read to find a creation time.
	maxPlatformsRead = 4
	// firstImageYear is the year of the first container images. Reproducible builds use earlier dates, such as 1970 and 1980.
	firstImageYear = 2013
)

// ForJob returns a client whose requests a Pontoon server does not count as pulls.
func ForJob(c *remote.Client, job string) *remote.Client {
	return c.With(http.Header{meta.HeaderJob: {job}})
}

// TagState describes a tag in a registry. Only a Pontoon server reports more than the digest.
type TagState struct {
	Digest  meta.Digest
	Written *metav1.Provenance
	Pushed  *metav1.PushTime
	// Writable reports whether the caller may correct Pushed.
	Writable bool
	// ByAlias reports whether the requested name is the alias of a renamed repository.
	ByAlias bool
}

// Inspect looks up a tag or a digest with a HEAD request.
func (r Registry) Inspect(ctx context.Context, repository, reference string) (s TagState, err error) {
	found, header, err := r.client.With(http.Header{meta.HeaderWritten: {"?"}}).InspectManifest(ctx, repository, reference)
	if err != nil {
		return s, err
	}
	s.ByAlias = header.Get(meta.HeaderRenamedTo) != ""
	s.Written, _ = meta.ParseWritten(header.Get(meta.HeaderWritten))
	s.Pushed, s.Writable = meta.ParsePushed(header.Get(meta.HeaderPushed)), header.Get(meta.HeaderPushedWritable) != ""
	if s.Pushed == nil && s.Written != nil { // An earlier release reports only the time of the last write.
		s.Pushed = &metav1.PushTime{Time: s.Written.GetTime(), Basis: metav1.PushBasis_PUSH_BASIS_ESTIMATED}
	}
	s.Digest, err = meta.ParseDigest(found.Digest.String())
	return s, err
}

// EstimatePushTime returns the time at which an image was built, as a substitute for a push time that its source does not
// report. The result is unknown if the image has no plausible date. It returns only transient errors (see Passing).
func EstimatePushTime(ctx context.Context, from Source, repository string, m Manifest) (*metav1.PushTime, error) {
	created, err := creationTime(ctx, from, repository, m, true)
	if created == 0 {
		return &metav1.PushTime{Basis: metav1.PushBasis_PUSH_BASIS_UNKNOWN}, err
	}
	return &metav1.PushTime{Time: created, Basis: metav1.PushBasis_PUSH_BASIS_ESTIMATED}, nil
}

// creationTime returns the creation date, in Unix nanoseconds, from an image's configuration, one of its platforms, or
// its annotations. It returns 0 if there is none.
func creationTime(ctx context.Context, from Source, repository string, m Manifest, withPlatforms bool) (created int64, err error) {
	facts, _, parseErr := parseFacts(m)
	if parseErr != nil {
		return 0, nil // an invalid manifest has no date
	}
	var doc struct {
		Config struct{ MediaType, Digest string }
	}
	_ = json.Unmarshal(m.Body, &doc) // An unreadable field has no date.
	if d, parseErr := meta.ParseDigest(doc.Config.Digest); parseErr == nil && meta.IsImageType(doc.Config.MediaType) {
		created, err = configTime(ctx, from, repository, d)
	}
	for i := 0; withPlatforms && i < min(len(facts.Children), maxPlatformsRead) && created == 0 && !Passing(err); i++ {
		var platform Manifest
		if platform, err = from.Manifest(ctx, repository, facts.Children[i]); err == nil {
			created, err = creationTime(ctx, from, repository, platform, false)
		}
	}
	if Passing(err) {
		return 0, err
	}
	for _, a := range facts.Annotations {
		if created == 0 && a.GetKey() == v1.AnnotationCreated {
			created = plausibleTime(a.GetValue())
		}
	}
	return created, nil
}

func configTime(ctx context.Context, from Source, repository string, d meta.Digest) (int64, error) {
	in, err := from.OpenBlob(ctx, repository, d, 0)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	body, err := io.ReadAll(io.LimitReader(in, maxConfig))
	var config struct{ Created string }
	_ = json.Unmarshal(body, &config) // An unreadable configuration has no date.
	return plausibleTime(config.Created), err
}

// plausibleTime converts an RFC 3339 time to Unix nanoseconds. It returns 0 if that cannot be the time of a build.
func plausibleTime(text string) int64 {
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || at.Year() < firstImageYear || time.Until(at) > time.Hour {
		return 0
	}
	return at.UnixNano()
}
