package storage

import (
	"crypto/tls"
	"errors"
	stdflag "flag" // flag is the config's
	"fmt"
	"log/slog"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/replica"
)

var realStores = stdflag.Bool("real-stores", false, "test the ownership marker on Swift, Ceph RGW and SeaweedFS: minutes")

// A test with racing writes can miss a defect, so it is repeated as if the node had restarted.
//
//test:real-stores
func TestConditionsOfRealServersAreDetectedAtEachStart(t *testing.T) {
	if !*realStores {
		t.Log("NOT RUN: make real-stores has the servers that it needs")
		return
	}
	for _, product := range blobstest.RealServers() {
		t.Run(product.Name, func(t *testing.T) {
			server := product.Start(t)
			for start := range 20 {
				s := openTestBucket(t, server, s3.Config{RootDirectory: fmt.Sprint("start", start)})
				markers := newMarkers(s, s.Archive(), "storage.marker", nil)
				inPlace, err := markers.KeptInPlace(t.Context())
				protection := markers.Protects(t.Context(), "")
				if err != nil || inPlace != product.Conditional || (protection == nil) != product.Conditional {
					t.Errorf("start %d: kept in place: %v, %v; protection: %v", start, inPlace, err, protection)
				}
			}
			checkCollectionAndBackups(t, server, s3.Config{RootDirectory: "cluster"}, !product.Conditional)
		})
	}
}

// A new connection to a distant store takes longer than a write, and a rejected write closes its connection.
//
//test:check
func TestRacyConditionsAreDetectedOverSlowConnections(t *testing.T) {
	server := blobstest.Speak(t, blobstest.StartS3(t), false, "seaweedfs-4")
	target, err := url.Parse(server.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	front := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(target))
	front.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		time.Sleep(time.Second) // as long as all rounds of the test together
		return front.TLS, nil
	}}
	front.StartTLS()
	t.Cleanup(front.Close)
	server.Endpoint = front.URL

	s := openTestBucket(t, server, s3.Config{SkipVerify: true})
	err = newMarkers(s, s.Archive(), "storage.marker", nil).Protects(t.Context(), "")
	if !errors.Is(err, blobs.ErrUnsupported) || !strings.Contains(err.Error(), "concurrent conditional writes") {
		t.Errorf("the test of the store returned %v", err)
	}
}

//test:check
func TestRacyConditionsAreDetectedWithOneCallSlot(t *testing.T) {
	server := blobstest.Speak(t, blobstest.StartS3(t), false, "seaweedfs-4")
	s := openTestBucket(t, server, s3.Config{MaxCalls: 1})
	err := newMarkers(s, s.Archive(), "storage.marker", nil).Protects(t.Context(), "")
	if !errors.Is(err, blobs.ErrUnsupported) || !strings.Contains(err.Error(), "concurrent conditional writes") {
		t.Errorf("the test of the store returned %v", err)
	}
}

// This happens if a standby node is started without standby.enabled.
func TestANewClusterDoesNotClaimAReplica(t *testing.T) {
	s := &Store{Objects: mem.New(0), explain: func(error) string { return "" }}
	if _, err := s.Objects.PutIfAbsent(t.Context(), replica.MarkerName, []byte("{}")); err != nil {
		t.Fatal(err)
	}
	s.driverObjects, s.markers = s.Objects, newMarkers(s.Objects, nil, "", nil)
	mark := bootstrapMark{s.mark(slog.New(slog.DiscardHandler)), setOf(s)}
	if err := mark.Claim(t.Context(), "c1", "e1"); err == nil || !strings.Contains(err.Error(), "standby.enabled") {
		t.Errorf("the claim returned %v", err)
	}
	if id, _, err := mark.Owner(t.Context()); id != "" || err != nil {
		t.Errorf("the replica has the owner %q: %v", id, err)
	}
}
