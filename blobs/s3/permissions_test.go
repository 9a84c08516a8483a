package s3

import (
	"context"
	"net/http"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// wantTrial runs s.Try and checks that it reports only the permission lacks as missing (none, if empty). It uses root to
// check that nothing is left behind.
func wantTrial(t *testing.T, s, root *Store, lacks string) Trial {
	t.Helper()
	got := s.Try(t.Context())
	if (lacks == "") != (len(got.Failed) == 0) || got.Left != "" || slices.ContainsFunc(got.Failed, func(f FailedCall) bool { return f.Right != lacks }) {
		t.Errorf("without %q: got %+v", lacks, got)
	}
	wantNoTrace(t, root)
	return got
}

func wantNoTrace(t *testing.T, s *Store) {
	t.Helper()
	prefix := aws.String(s.prefix + "pontoon-probe/")
	objects, err := s.client.ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: &s.config.Bucket, Prefix: prefix})
	if err != nil {
		t.Fatal(err)
	}
	uploads, err := s.client.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &s.config.Bucket, Prefix: prefix})
	if err != nil {
		t.Fatal(err)
	}
	if len(objects.Versions)+len(objects.DeleteMarkers)+len(uploads.Uploads) > 0 {
		t.Errorf("%d objects, %d markers and %d uploads have stayed", len(objects.Versions), len(objects.DeleteMarkers), len(uploads.Uploads))
	}
}

func TestTryLeavesNoVersionsAndInspectAcceptsExpiringOnes(t *testing.T) {
	t.Setenv("VGW_VERSIONING_DIR", t.TempDir())
	s, b := openWithProxy(t, Config{RootDirectory: "/registry/"})
	if _, err := s.client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &s.config.Bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}}); err != nil {
		t.Fatal(err)
	}
	if got := wantTrial(t, s, s, ""); len(got.Untried) != 1 {
		t.Errorf("it does not say what it left out: %+v", got)
	}
	for filter, want := range map[string]string{
		"<Prefix>registry/</Prefix>": "", "<Prefix>registry/a</Prefix>": "versioning", "<ObjectSizeLessThan>9</ObjectSizeLessThan>": "versioning",
	} {
		b.set(serveLifecycle("<Rule><Status>Enabled</Status><Filter>" + filter + "</Filter>" +
			"<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration></Rule>"))
		if got := inspectNames(t, s); got != want {
			t.Errorf("%s: got %q, expected %q", filter, got, want)
		}
	}
}

func TestCanceledTryCleansUp(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if !r.URL.Query().Has("partNumber") {
			return false
		}
		cancel()
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	if got := s.Try(ctx); len(got.Failed) != 1 || got.Failed[0].Call != "UploadPart" {
		t.Errorf("got %+v", got)
	}
	wantNoTrace(t, s)
}

func TestTryAcceptsServiceDialects(t *testing.T) {
	server := blobstest.StartS3(t)
	root := open(t, configFor(server, Config{}))
	for _, service := range []string{"r2", "google", "b2"} {
		t.Run(service, func(t *testing.T) {
			c := configFor(server, Config{})
			c.RegionEndpoint = blobstest.Speak(t, server, false, service).Endpoint
			wantTrial(t, open(t, c), root, "")
		})
	}
}
