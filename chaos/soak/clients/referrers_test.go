package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const subjectRepo = "artifacts/subject"

// pushArtifact pushes a numbered referrer of one image through the balancer, with each request going to the next node.
// For number 0, it first pushes the image.
func pushArtifact(ctx context.Context, y *clienttools.Tally, d *harness.Cluster, number int) {
	r := harness.NewClient(d.URL())
	r.HTTP.Transport.(*http.Transport).DisableKeepAlives = true
	subject, config := artifactSubject()
	if number == 0 {
		y.Push(subjectRepo, func() error {
			if err := r.PushBlob(ctx, subjectRepo, config); err != nil {
				return err
			}
			return r.PutManifest(ctx, subjectRepo, "subject", harness.MediaManifest, subject)
		})
	}
	body := artifact(number)
	y.Push(fmt.Sprintf("%s artifact %d", subjectRepo, number), func() error {
		return r.PutManifest(ctx, subjectRepo, harness.DigestOf(body), harness.MediaManifest, body)
	})
}

func artifactSubject() (subject, config []byte) {
	config = []byte("{}")
	return harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/subject", Config: new(harness.Describe(harness.MediaEmpty, config))}.Encode(), config
}

func artifact(i int) []byte {
	subject, config := artifactSubject()
	return harness.Manifest{
		MediaType: harness.MediaManifest, ArtifactType: "chaos/signature",
		Config:      new(harness.Describe(harness.MediaEmpty, config)),
		Subject:     new(harness.Describe(harness.MediaManifest, subject)),
		Annotations: map[string]string{"number": fmt.Sprint(i)},
	}.Encode()
}

// expectArtifactsListed verifies that every node lists exactly the pushed referrers.
func expectArtifactsListed(ctx context.Context, y *clienttools.Tally, d *harness.Cluster, count int) {
	subject, _ := artifactSubject()
	var want []string
	for i := range count {
		want = append(want, harness.DigestOf(artifact(i)))
	}
	slices.Sort(want)
	for _, n := range d.Nodes {
		var got []string
		path := "/v2/" + subjectRepo + "/referrers/" + harness.DigestOf(subject)
		for path != "" {
			a, err := harness.NewClient(n.URL()).Expect(ctx, http.StatusOK, http.MethodGet, path, nil, nil)
			if err != nil {
				y.T.Errorf("referrers on %s: %v", n.Name, err)
				return
			}
			var index harness.Manifest
			if err := json.Unmarshal(a.Body, &index); err != nil {
				y.T.Errorf("referrers on %s: %v", n.Name, err)
				return
			}
			for _, d := range index.Manifests {
				got = append(got, d.Digest)
			}
			path, _, _ = strings.Cut(strings.TrimPrefix(a.Header.Get("Link"), "<"), ">")
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			y.T.Errorf("%s lists %d referrers, want %d", n.Name, len(got), len(want))
		}
	}
}
