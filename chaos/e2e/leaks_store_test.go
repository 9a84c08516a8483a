package e2e

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// credentialProxy is an HTTP proxy in front of a bucket. It accepts any keys with a session token, and signs each request
// again with the real keys. When told to reject requests, it quotes their credentials.
type credentialProxy struct {
	*harness.Bucket
	addr    string
	refuses atomic.Bool
}

func newCredentialProxy(t testing.TB) *credentialProxy {
	s := &credentialProxy{Bucket: harness.NewBucket(t)}
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	forward := &httputil.ReverseProxy{ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(p *httputil.ProxyRequest) {
		r := p.Out
		r.URL.Scheme, r.URL.Host = "http", strings.TrimPrefix(s.Endpoint, "http://")
		r.Header.Del("X-Amz-Security-Token")
		_ = signer.SignHTTP(r.Context(), aws.Credentials{AccessKeyID: harness.AccessKey, SecretAccessKey: harness.SecretKey}, r,
			r.Header.Get("X-Amz-Content-Sha256"), "s3", "us-east-1", time.Now()) // on failure, the server rejects the request
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := r.Header.Get("X-Amz-Security-Token")
		if !s.refuses.Load() && token != "" && r.Header.Get("Proxy-Authorization") != "" {
			forward.ServeHTTP(w, r)
			return
		}
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, "<Error><Code>InvalidArgument</Code><Message>tattling on %s and %s</Message></Error>", token, r.Header.Get("Authorization"))
	}))
	t.Cleanup(server.Close)
	s.addr = server.Listener.Addr().String()
	return s
}

// section returns an s3 configuration section with its own secrets.
func (s *credentialProxy) section(d *leakDetector, of string) string {
	login := func(name, host string) *url.URL {
		return &url.URL{Scheme: "http", Host: host, User: url.UserPassword("me", d.canary(name+" of "+of))}
	}
	return fmt.Sprintf("  s3: {bucket: %s, forcepathstyle: true, regionendpoint: %q, proxy: %q, accesskey: %s, secretkey: %s, sessiontoken: %s}\n",
		s.Name, login("endpoint's password", s.addr), login("proxy's password", s.addr),
		d.canary("access key of "+of), d.canary("secret key of "+of), d.canary("session token of "+of))
}

// names lists the objects below a prefix.
func (s *credentialProxy) names(t testing.TB, prefix string) (all []string) {
	for pages := s3.NewListObjectsV2Paginator(s.Client, &s3.ListObjectsV2Input{Bucket: &s.Name, Prefix: &prefix}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		harness.Must(t, err)
		for _, o := range page.Contents {
			all = append(all, *o.Key)
		}
	}
	return all
}

// addObjectsTo passes the objects below a prefix to the leak detector.
func (s *credentialProxy) addObjectsTo(d *leakDetector, prefix string) {
	for _, name := range s.names(d.t, prefix) {
		if d.output["bucket/"+name] != nil {
			continue
		}
		o, err := s.Client.GetObject(d.t.Context(), &s3.GetObjectInput{Bucket: &s.Name, Key: &name})
		harness.Must(d.t, err)
		content, err := io.ReadAll(o.Body)
		harness.Must(d.t, err)
		harness.Must(d.t, o.Body.Close())
		d.addOutput("names of objects", fmt.Append(nil, name, o.Metadata))
		d.addOutput("bucket/"+name, content)
	}
}
