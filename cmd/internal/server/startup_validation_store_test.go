package server

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// An unreachable endpoint is an error for a new node and a notice for a member. Both give the reason.
func TestUnreachableEndpointIsAnErrorOnlyForNewNode(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for what does not answer: make test has it")
	}
	g := newConfigDir(t)
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	closed := "http://" + testport.Borrow(t)
	host := func(s *httptest.Server) string { return s.Listener.Addr().String() }
	for endpoint, want := range map[string]string{
		closed: "connection refused", "https://" + host(plain): "server gave HTTP response to HTTPS client", host(plain): "server gave HTTP response to HTTPS client",
	} {
		data := filepath.Join(t.TempDir(), "data")
		body := fmt.Sprintf("storage: {delete: {enabled: true}, s3: {bucket: b, regionendpoint: %q, accesskey: a, secretkey: b, forcepathstyle: true}}\ncluster: {datadir: %s}", endpoint, data)
		if got := validationError(t.Context(), g.load(body), config.Asked); !strings.Contains(got, want) {
			t.Errorf("%s, a new node: got\n%s", endpoint, got)
		}
		for name, body := range map[string]string{"node.json": `{"format":1,"node_id":"n","cluster_id":"c"}`, "raft/log.db": "log"} {
			path := filepath.Join(data, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(body), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if got := validationNotices(t, g.load(body), testProcess().Host, config.Asked); !strings.Contains(got, want) {
			t.Errorf("%s, a member: got the notices\n%s", endpoint, got)
		}
	}
	if !s3.Unreachable(&net.DNSError{IsNotFound: true}) || s3.Unreachable(&net.DNSError{IsTimeout: true}) {
		t.Error("a name that does not exist is certain, and a resolver that is silent is not")
	}
}

// A cluster that an earlier release created in a directory bucket keeps working.
func TestDirectoryBucketIsRejectedOnlyForNewCluster(t *testing.T) {
	g := newConfigDir(t)
	const unsuitable = "bucket layers--use1-az4--x-s3: is a directory bucket"
	body := func(data, join string) string {
		return fmt.Sprintf("storage: {delete: {enabled: true}, s3: {bucket: layers--use1-az4--x-s3, regionendpoint: 'http://127.0.0.1:1', accesskey: a, secretkey: b}}\n"+
			"backup: {enabled: false}\ncluster: {datadir: D/%s%s}", data, join)
	}
	if got := validationError(t.Context(), g.load(body("new", "")), config.Starting); !strings.Contains(got, unsuitable) {
		t.Errorf("a new node alone: got\n%s", got)
	}
	if got := validationNotices(t, g.load(body("member", "")), testProcess().Host, config.Starting); !strings.Contains(got, unsuitable) {
		t.Errorf("a member: got the notices\n%s", got)
	}
	joining := ", join: ['127.0.0.1:1'], expect: 3, secretfile: D/secret"
	if got := validationNotices(t, g.load(body("new", joining)), testProcess().Host, config.Starting); !strings.Contains(got, unsuitable) {
		t.Errorf("a node that may join the cluster there: got the notices\n%s", got)
	}
	if err := openTestStores(t, g.load(body("new", joining)).Config).BootstrapMark().Claim(t.Context(), "c", "e"); err == nil || !strings.Contains(err.Error(), unsuitable) {
		t.Errorf("several nodes found a cluster there: %v", err)
	}
}

func TestMemberStartsWithoutItsBackupDirectory(t *testing.T) {
	g := newConfigDir(t)
	const body = "backup: {directory: D/mount/backup}\ncluster: {datadir: D/member}"
	for occasion, want := range map[config.Occasion]bool{config.Starting: false, config.Asked: true} {
		if got := validationError(t.Context(), g.load(body), occasion); strings.Contains(got, "backup.directory") != want {
			t.Errorf("occasion %d: got %q", occasion, got)
		}
	}
}
