package storage

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
)

// The server responds as in https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetBucketLifecycleConfiguration.html.
func serveExpiration(t *testing.T, prefix string) *httptest.Server {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !req.URL.Query().Has("lifecycle") {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		fmt.Fprintf(w, "<LifecycleConfiguration><Rule><Filter><Prefix>%s</Prefix></Filter><Status>Enabled</Status>"+
			"<Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>", prefix)
	}))
	t.Cleanup(server.Close)
	return server
}

func TestTheRulesOfAMarkerLocationCountIfTheyMatchTheMarkers(t *testing.T) {
	for prefix, wantProblem := range map[string]bool{"": true, "_objects/": true, "pontoon-marker/": true, "logs/": false} {
		c := parseConfig(t, "version: 0.1\nstorage: {s3: {bucket: markers, region: us-east-1, "+
			"accesskey: a, secretkey: b, forcepathstyle: true, regionendpoint: '"+serveExpiration(t, prefix).URL+"'}}")
		location, err := openMarkerLocation(t.Context(), &c.Storage, "storage.marker")
		if err != nil {
			t.Fatal(err)
		}
		in := &Inventory{cfg: c.Config}
		p, err := in.checkStoreRules(t.Context(), &Store{markerLocation: location}, verification.Placement{})
		if (err != nil) != wantProblem || p.RulesUnread {
			t.Errorf("prefix %q: got %+v, %v", prefix, p, err)
		}
		if err := location.closeDriver(); err != nil {
			t.Error(err)
		}
	}
}

func TestTheRulesOfAnImportedBucketCountIfTheyMatchItsLayers(t *testing.T) {
	for prefix, wantProblem := range map[string]bool{"": true, "root/docker/": true, "root/logs/": false} {
		server := serveExpiration(t, prefix)
		c := parseConfig(t, "version: 0.1\nstores: [{name: old, s3: {bucket: old, rootdirectory: /root, region: us-east-1, "+
			"accesskey: a, secretkey: b, forcepathstyle: true, regionendpoint: '"+server.URL+"'}}]")
		in := &Inventory{cfg: c.Config}
		p, err := in.inspectImported(t.Context(), c.Stores[0], verification.Placement{})
		if (err != nil) != wantProblem || p.RulesUnread {
			t.Errorf("prefix %q: got %+v, %v", prefix, p, err)
		}
	}
}

// The server responds as in https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectsV2.html.
func TestABucketOfTheSameNameHasTheBackupsOnlyIfItListsThem(t *testing.T) {
	for contents, want := range map[string]bool{"": false, "<Contents><Key>b/pontoon-backup/c0/x</Key><Size>1</Size></Contents>": true} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "<ListBucketResult><IsTruncated>false</IsTruncated>%s</ListBucketResult>", contents)
		}))
		t.Cleanup(server.Close)
		const bucket = "bucket: pontoon, region: us-east-1, accesskey: a, secretkey: b, forcepathstyle: true"
		c := parseConfig(t, "version: 0.1\nstorage: {s3: {"+bucket+", regionendpoint: '"+server.URL+"'}}\n"+
			"backup: {enabled: true, s3: {"+bucket+", rootdirectory: /b, regionendpoint: 'http://127.0.0.1:1'}}")
		c.Regions = []config.RegionConfig{{Name: "eu", Storage: c.Storage}}
		in := &Inventory{cfg: c.Config}
		if got := in.BackupsInRegion(t.Context(), "eu"); got != want {
			t.Errorf("listing %q: got %v", contents, got)
		}
	}
}

// The server responds as in https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObject.html.
func TestABucketOfTheSameNameHasAnImportedStoreUnlessItLacksALayer(t *testing.T) {
	key := blobs.OldFolder + "blobs/sha256/aa/" + strings.Repeat("a", 64) + "/data"
	codes := map[int]string{http.StatusForbidden: "AccessDenied", http.StatusNotFound: "NoSuchKey"}
	for status, want := range map[int]bool{http.StatusOK: true, http.StatusForbidden: true, http.StatusNotFound: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/pontoon/old/"+key {
				w.WriteHeader(status)
				fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", codes[status])
			}
		}))
		t.Cleanup(server.Close)
		const bucket = "bucket: pontoon, region: us-east-1, accesskey: a, secretkey: b, forcepathstyle: true"
		c := parseConfig(t, "version: 0.1\nstorage: {s3: {"+bucket+", regionendpoint: '"+server.URL+"'}}\n"+
			"stores: [{name: old, s3: {"+bucket+", rootdirectory: /old, regionendpoint: 'http://127.0.0.1:1'}}]")
		c.Regions = []config.RegionConfig{{Name: "eu", Storage: c.Storage}}
		in := &Inventory{cfg: c.Config}
		if got := in.regionContains(t.Context(), "eu", c.Stores[0].Storage, key); got != want {
			t.Errorf("status %d: got %v", status, got)
		}
	}
}

// inspectedDriver is a bucket with a fixed result of Inspect.
type inspectedDriver struct {
	bucket.Driver
	finding s3.Finding
	err     error
}

func (d inspectedDriver) Inspect(context.Context, time.Duration) ([]s3.Finding, error) {
	return []s3.Finding{d.finding}, d.err
}

func TestRulesThatCannotBeReadAreNeitherGoodNorBad(t *testing.T) {
	in := &Inventory{cfg: &config.Config{}}
	for driver, want := range map[inspectedDriver]bool{
		{err: blobs.ErrUnavailable}: true, {finding: s3.Finding{RulesUnread: true}}: true, {finding: s3.Finding{Name: "unread"}}: false,
	} {
		p, err := in.checkRules(t.Context(), &bucket.Bucket{Driver: driver}, verification.Placement{})
		if err != nil || p.RulesUnread != want {
			t.Errorf("%+v: got %+v, %v", driver, p, err)
		}
	}
}

func TestAReplicaDependsOnItsMarkerLocation(t *testing.T) {
	const login = "region: us-east-1, accesskey: a, secretkey: b, regionendpoint: 'http://127.0.0.1:1'"
	c := parseConfig(t, "version: 0.1\nstorage: {s3: {bucket: main, rootdirectory: /registry, "+login+"}}\n"+
		"replica: {s3: {bucket: far, "+login+"}, marker: {s3: {bucket: main, rootdirectory: /markers, "+login+"}}}")
	in := &Inventory{cfg: c.Config}
	if p, err := in.placeReplica(t.Context(), c.Replica.Storage, c.Storage); err != nil || p.WithOtherStore != verification.Shared {
		t.Errorf("got %+v, %v", p, err)
	}
}

func TestARegionDependsOnItsMarkerLocation(t *testing.T) {
	const login = "region: us-east-1, accesskey: a, secretkey: b, regionendpoint: 'http://127.0.0.1:1'"
	c := parseConfig(t, "version: 0.1\nstorage: {s3: {bucket: eu, "+login+"}, marker: {s3: {bucket: us, "+login+"}}}")
	c.Storage.S3.RegionEndpoint = "http://127.0.0.1:2"
	in := &Inventory{cfg: c.Config}
	p, err := in.placeRegion(t.Context(), c.Storage, []config.RegionConfig{{Storage: *c.Storage.Marker}})
	if err != nil || p.WithOtherStore != verification.Shared || !p.MayShareSite {
		t.Errorf("got %+v, %v", p, err)
	}
}

func TestOneEndpointAndHiddenRulesNeedAConfirmation(t *testing.T) {
	const login = "region: us-east-1, accesskey: a, secretkey: b, regionendpoint: 'http://127.0.0.1:1'"
	c := parseConfig(t, "version: 0.1\nstorage: {s3: {bucket: main, "+login+"}}\nreplica: {s3: {bucket: far, "+login+"}}")
	in, distant := &Inventory{cfg: c.Config}, c.Replica.Storage
	distant.S3.RegionEndpoint = "http://127.0.0.1:2"
	if in.mayShareSite(distant, c.Storage) {
		t.Error("two endpoints may share a site")
	}
	for _, confirmed := range []bool{false, true} {
		c.Backup.Verify.SeparateSites, c.Backup.Verify.LifecycleChecked = confirmed, confirmed
		p, err := in.placeReplica(t.Context(), c.Replica.Storage, c.Storage)
		if err == nil {
			p, err = in.checkRules(t.Context(), &bucket.Bucket{Driver: inspectedDriver{}, HidesRules: true}, p)
		}
		if err != nil || p.MayShareSite == confirmed || p.RulesHidden == confirmed {
			t.Errorf("confirmed %v: got %+v, %v", confirmed, p, err)
		}
	}
}
