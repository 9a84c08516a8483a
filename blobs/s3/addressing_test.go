package s3

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// openWithHosts opens a store whose endpoint host is minio. hosts replaces DNS: it maps a name to an address, or to ""
// for a host that never responds. Other names do not resolve.
func openWithHosts(t *testing.T, server blobstest.S3Server, hosts map[string]string) *Store {
	t.Helper()
	u, err := url.Parse(server.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	c := configFor(server, Config{MaxAttempts: 1})
	c.RegionEndpoint, c.ForcePathStyle = "http://minio:"+u.Port(), false
	s := open(t, c)
	s.httpClient.Transport.(closingTransport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		name, port, _ := net.SplitHostPort(address)
		switch to, known := hosts[name]; {
		case !known:
			return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}}
		case to == "":
			<-ctx.Done()
			return nil, context.Cause(ctx)
		default:
			return new(net.Dialer).DialContext(ctx, network, to+":"+port)
		}
	}
	return s
}

// TestAddressingStyleIsDetected verifies that the store detects path-style or virtual-hosted addressing. Configurations that
// worked with MinIO and registry:2 do not specify it.
func TestAddressingStyleIsDetected(t *testing.T) {
	const here = "127.0.0.1"
	for _, c := range []struct {
		name, domain string
		hosts        map[string]string
		want         string
	}{
		{"no host for each bucket", "", map[string]string{"minio": here}, "minio"},
		{"all hosts lead to a server that knows one name", "", map[string]string{"minio": here, "pontoon.minio": here}, "minio"},
		{"a host that leads nowhere", "", map[string]string{"minio": here, "pontoon.minio": "127.0.0.9"}, "minio"},
		{"a host that never answers", "", map[string]string{"minio": here, "pontoon.minio": ""}, "minio"},
		{"a host for each bucket", "minio", map[string]string{"minio": here, "pontoon.minio": here}, "pontoon.minio"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("VGW_VIRTUAL_DOMAIN", c.domain)
			s := openWithHosts(t, blobstest.StartS3(t), c.hosts)
			if err := s.Check(t.Context()); err != nil {
				t.Fatal(err)
			}
			l := blobstest.NewLedger()
			data := blobstest.Bytes(9 << 20)
			put(t, s, l, data)
			done, err := s.Finish(t.Context(), l.Name(), l.Progress)
			if err != nil {
				t.Fatal(err)
			}
			checkContent(t, s, done.Key, data)
			signed, err := s.Presign(t.Context(), done.Key, time.Minute)
			if err != nil || !strings.HasPrefix(signed, "http://"+c.want+":") {
				t.Errorf("clients are sent to %s, %v, want the host %s", signed, err, c.want)
			}
		})
	}
}

// TestAddressingDetectionIsRetriedAfterOutage covers a member that starts while its store is unreachable.
func TestAddressingDetectionIsRetriedAfterOutage(t *testing.T) {
	hosts := map[string]string{}
	s := openWithHosts(t, blobstest.StartS3(t), hosts)
	err := s.Check(t.Context())
	if !errors.Is(err, blobs.ErrUnavailable) || !strings.Contains(err.Error(), "lookup minio") || !strings.Contains(err.Error(), "regionendpoint") {
		t.Errorf("without any host: %v, want the endpoint's name and the setting", err)
	}
	hosts["minio"] = "127.0.0.1"
	if err := s.Probe(t.Context()); err != nil {
		t.Errorf("once it is back: %v", err)
	}
	s.addressing.nextProbe = time.Time{}
	if err := s.Probe(t.Context()); err != nil || !s.addressing.detected.Load() {
		t.Errorf("a while later: %v, found out where: %v", err, s.addressing.detected.Load())
	}
}

func TestAddressingDetectionIsSkippedIfKnown(t *testing.T) {
	for endpoint, known := range map[string]bool{
		"": true, "https://s3.eu-central-1.amazonaws.com": true, "http://10.0.0.7:9000": true, "http://[::1]:9000": true,
		"http://minio:9000": false, "https://s3.example.com": false,
	} {
		if a := newAddressing(Config{RegionEndpoint: endpoint}, nil); a.detected.Load() != known {
			t.Errorf("%q: settled %v, want %v", endpoint, !known, known)
		}
	}
	if a := newAddressing(Config{RegionEndpoint: "http://minio:9000", ForcePathStyle: true}, nil); !a.detected.Load() || !a.inPath.Load() {
		t.Error("forcepathstyle: true is not taken at its word")
	}
}

// TestAddressingDetectionHasTimeout covers callers without a deadline, such as a request that is redirected to a presigned URL.
func TestAddressingDetectionHasTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWithHosts(t, blobstest.S3Server{Endpoint: "http://127.0.0.1:9", AccessKey: "a", SecretKey: "b", Bucket: "pontoon"}, map[string]string{"minio": "", "pontoon.minio": ""})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		if _, err := s.Presign(ctx, "e/u/a", time.Minute); time.Since(began) > 2*s.config.CallTimeout {
			t.Errorf("a server that never answers is asked for %s, %v", time.Since(began), err)
		}
	})
}

// TestCanceledDetectionLeavesAddressingUnset verifies that a canceled caller leaves the addressing style undecided, so that the
// next call can still detect virtual-hosted style.
func TestCanceledDetectionLeavesAddressingUnset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWithHosts(t, blobstest.S3Server{Endpoint: "http://127.0.0.1:9", AccessKey: "a", SecretKey: "b", Bucket: "pontoon"}, map[string]string{"minio": "", "pontoon.minio": ""})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s.detectAddressing(ctx)
		if s.addressing.inPath.Load() || !s.addressing.nextProbe.IsZero() {
			t.Error("a caller that went was taken for an answer of the server")
		}
	})
}
