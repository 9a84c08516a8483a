package kube

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// client pushes and pulls from outside the release, sending each request on a new connection to a random endpoint. Unlike
// a client library, it never retries.
type client struct {
	t             *testing.T
	net           *network
	url, password string
	roots         *x509.CertPool
	// tags lists the acknowledged pushes.
	tags []string
}

func (c *client) trust(authorities string) {
	c.roots = x509.NewCertPool()
	must(c.t, unless(c.roots.AppendCertsFromPEM([]byte(authorities)), "no authority in %q", authorities))
}

func (c *client) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	if endpoints := c.net.lookup(addr); len(endpoints) > 0 {
		addr = endpoints[rand.N(len(endpoints))]
	} else if !strings.HasPrefix(addr, c.net.subnet) {
		return nil, fmt.Errorf("%s has no endpoints", addr)
	}
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(c.net.stranger())}}).DialContext(ctx, "tcp", addr)
}

const manifestType = "application/vnd.oci.image.manifest.v1+json"

// ask sends a request and checks the response's status and body.
func (c *client) ask(method, path, body string, status int, want string) error {
	req, err := http.NewRequest(method, c.url+"/v2/team/app/"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = http.Header{"Content-Type": {manifestType}, "Accept": {manifestType}}
	if c.password != "" {
		req.SetBasicAuth("admin", c.password)
	}
	res, err := (&http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DialContext: c.dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: c.roots},
	}}).Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	got, err := io.ReadAll(res.Body)
	return cmp.Or(err, unless(res.StatusCode == status && string(got) == want, "%s %s: %s: %s", method, path, res.Status, got))
}

func imageOf(tag string) (blob, digest, manifest string) {
	blob = fmt.Sprintf(`{"author":%q}`, tag)
	digest = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(blob)))
	return blob, digest, fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"layers":[],`+
		`"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":%d}}`, manifestType, digest, len(blob))
}

func (c *client) push() error {
	tag := fmt.Sprint("v", len(c.tags))
	blob, digest, manifest := imageOf(tag)
	err := cmp.Or(c.ask("POST", "blobs/uploads/?digest="+digest, blob, 201, ""), c.ask("PUT", "manifests/"+tag, manifest, 201, ""))
	if err == nil {
		c.tags = append(c.tags, tag)
	}
	return err
}

// pull pulls and verifies every acknowledged push.
func (c *client) pull() error {
	for _, tag := range c.tags {
		blob, digest, manifest := imageOf(tag)
		if err := cmp.Or(c.ask("GET", "manifests/"+tag, "", 200, manifest), c.ask("GET", "blobs/"+digest, "", 200, blob)); err != nil {
			return err
		}
	}
	return unless(len(c.tags) > 0, "nothing was pushed")
}

// during pushes continuously while do runs. Any failed push fails the test.
func (c *client) during(what string, do func()) {
	c.t.Helper()
	begun, before := time.Now(), len(c.tags)
	ctx, stop := context.WithCancel(c.t.Context())
	var pushing sync.WaitGroup
	pushing.Go(func() {
		for tick := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-tick {
			if err := c.push(); err != nil {
				c.t.Errorf("%s: %v", what, err)
			}
		}
		c.t.Logf("%s: %d pushes in %v", what, len(c.tags)-before, time.Since(begun).Round(time.Second))
	})
	defer pushing.Wait()
	defer stop()
	do()
}
